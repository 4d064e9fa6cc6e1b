---
base_open_files: 65536
base_time_sync: true
