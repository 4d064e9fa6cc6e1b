---
argument_specs:
  main:
    short_description: Formats an empty device and mounts it on the data directory
    options:
      disk_device:
        description: >-
          The device to format as ext4 and mount on `orlop_data_dir`. Prefer a name in
          `/dev/disk/by-id`.
        type: str
      disk_require_zeros:
        description: Format the device only if every byte of it is zero.
        type: bool
      disk_mount_options:
        description: A change applies at the next boot.
        type: str
