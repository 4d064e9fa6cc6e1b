---
argument_specs:
  main:
    short_description: Creates the user, directories and limits, and synchronizes the clock
    options:
      base_open_files:
        description: The service's limit of open files. Each connection takes one.
        type: int
      base_time_sync:
        description: >-
          Install and start chrony, unless a time service runs. Turn it off in containers.
        type: bool
