"""Serves Camunda 8's REST API, as translations to the RPCs of workflows. No route decides anything about a run.

routes                                   the table of routes, and the error body
fields, keys, searching                  read requests, encode keys, and filter, sort and page
definitions, instances, jobs, tasks      the handlers
"""
