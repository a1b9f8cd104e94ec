"""Defines the metrics specific to the etcd engine. Those that all engines share are in `engine.single`."""

from prometheus_client import Counter

NO_SPACE = Counter("cloudless_etcd_no_space_total", "Requests that etcd refused because it is out of space.")
