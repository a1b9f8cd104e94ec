"""Compiles BPMN 2.0 processes, with the extensions of Camunda 8 and 7, to the engine's graph.

document          XML as a tree with line numbers
source            a file's index, its expressions, and the findings about it
process           scopes, sequence flows and gateways; `events` and `tasks` compile the other elements
mappings          variable mappings and repetition
files             a file as workflows; `names` maps a process id to the name of its workflow
links             the forms and decisions that a process links to; `dmn` compiles a decision
migration         what a process needs in order to run here

A node has the id of its element, its label as `name` and its tag as `element`. The root's `name` is the process id.
"""
