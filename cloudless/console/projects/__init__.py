"""Lets the console read, compare, plan and apply the files of projects and apps."""
