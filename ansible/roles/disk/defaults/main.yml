---
disk_device: ""
disk_require_zeros: true
# noatime: a read from the disk tier causes no write. The rest: the device holds only data.
disk_mount_options: noatime,nodev,nosuid,noexec
