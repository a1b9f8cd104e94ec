"""Accepts the connections of the API and of enrolment, and bounds what they can cost. Start at `server`."""
