---
argument_specs:
  main:
    short_description: Creates the user, directories and limits, and synchronizes the clock
    options:
      base_open_files: {type: int}
      base_time_sync: {type: bool}
