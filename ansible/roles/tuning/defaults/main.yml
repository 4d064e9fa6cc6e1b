---
tuning_enabled: true
tuning_apply_now: true
tuning_huge_pages: madvise
tuning_cpu_governor: performance
tuning_ssd_scheduler: none
tuning_extra_sysctl: {}
