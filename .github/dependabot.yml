# workflows/constraints.yml updates the Python pins. sdk/go stays on versions that build with Go 1.18.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: npm
    directories: [/, /console]
    schedule:
      interval: weekly
    groups:
      minor:
        update-types: [minor, patch]
