"""The records of the CA, certificates, master keys, image signatures, host rights and the audit log."""
