"""Maps HTTP and JSON to the API's calls, for the coordinator's gateway and for the console.

routes         matches a path to routes
messages       converts path, query and body to a message, and messages to JSON
inline_json    shows `*_json` fields as JSON
statuses       HTTP's status and body for an error
"""
