"""Holds the code that runs beside Airflow. It is copied into the image of DAG files as the package `cloudless_airflow`,
and imports only Airflow and Airflow's dependencies. No program of the fabric imports its modules.

    describe   imports DAG files once, and writes their graphs as JSON for `cloudless.resources.workflow.airflow`
    task       runs one attempt of one task with Airflow's task runner
    supervisor answers the runner's requests: from the step's input, or for other runs from the API (`fabric`)
    waiting    lets a sensor (`poking`) or a deferred task (`deferral`) wait without a container
    legacy     the names of Airflow 1 and 2 that have an equivalent

The runner's requests are no stable interface, so the version of Airflow is fixed.
"""

AIRFLOW_VERSION = "3.3.2"
PYTHON_MAX = (3, 14)  # of that version
PACKAGE = "cloudless_airflow"
DESCRIPTORS = "api.binpb"  # a FileDescriptorSet beside this file: generated code would depend on protobuf's version
VARIABLES = "airflow-variables"  # a config map and a secret
VARIABLES_PATH = "/var/run/airflow-variables"  # of the config map, in a task
CONNECTIONS = "airflow-connections"
PROJECT = "/opt/airflow"  # the project's directory in the image. The other usual paths are links to it
PROJECT_SOURCE = "/app/project"  # the same files, where no mount hides them
SETTINGS = "airflow"  # a config map and a secret, whose keys become environment variables
