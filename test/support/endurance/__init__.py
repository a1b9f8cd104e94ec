"""The endurance test: an hour of the model test's operations on a real fabric that also has steady work.

    fabric      the fabric, whose certificates and leases last minutes, and the faults that spare the measured processes
    residents   the steady work: an app with routes and data, a bucket, batches, a DAG and off-site copies
    visitor     a client that requests the app's routes all the time
    footprint   memory, descriptors, mounts and disk use, and whether they level off

`test/chaos/check_endurance.py` runs it.
"""
