"""Implements WorkloadService, which `workload_service` assembles from the other modules."""
