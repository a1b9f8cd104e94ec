"""Defines the records of the CA, certificates, master keys, image signatures and the audit log."""
