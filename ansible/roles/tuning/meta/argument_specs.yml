---
argument_specs:
  main:
    short_description: Sets kernel parameters, huge pages, the CPU governor and the SSD scheduler
    options:
      tuning_enabled:
        description: >-
          Write kernel settings that apply at every boot. Turning it off removes no files.
        type: bool
      tuning_apply_now:
        description: Also apply them whenever they change. Turn it off in containers.
        type: bool
      tuning_huge_pages:
        description: Transparent huge pages, which make reads of large stores faster.
        type: str
        choices: [madvise, always, never]
      tuning_cpu_governor:
        description: Requests are too short for other governors to raise the frequency in time.
        type: str
        choices: [performance, schedutil, ondemand, conservative, powersave]
      tuning_ssd_scheduler:
        description: The I/O scheduler of all SSDs, where sorting requests only adds latency.
        type: str
        choices: [none, mq-deadline, kyber, bfq]
      tuning_extra_sysctl:
        description: Kernel parameters that add to those of the role, or override them.
        type: dict
