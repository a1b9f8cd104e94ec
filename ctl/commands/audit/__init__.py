"""`audit`: the commands, the export format (`export_file`), and the check of the hash chain (`verification`)."""
