"""Contains the programs that make an app follow a git repository. They run on a node: coordinators call no address.

follower    the workload of a namespace: polls each repository, and starts `deploy` for a new commit
deploy      fetches and renders one commit, and applies it or asks for a build
build_job   the first and the last container of a build job; `build_script` is the one between them
remote      the git protocols; `ssh` is their transport with a pinned host key
checkout    writes a commit's files, and confines the parser to them
render      turns a checkout into the resources of an app
api         the connection to the coordinators
settings    the secrets that `app follow` and the console write for it
names       what agents and coordinators need to know

`agent.images.builtin_images` assembles their image, and `coordinator.apps.git` starts and serves them.
"""
