---
argument_specs:
  main:
    short_description: Formats an empty device and mounts it on the data directory
    options:
      disk_device: {type: str}
      disk_require_zeros: {type: bool}
      disk_mount_options: {type: str}
