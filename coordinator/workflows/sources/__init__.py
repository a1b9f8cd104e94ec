"""What a workflow is made from: the images that no registry has, and the settings that its DAG file has read.

copies  decides which nodes keep an image, and defines the record of those that do
keeper  the leader's loop that asks the nodes, has them fetch a copy, and writes that record
status  what `get`, `describe` and the problems show of both
"""
