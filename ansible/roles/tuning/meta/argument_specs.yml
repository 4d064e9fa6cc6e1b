---
argument_specs:
  main:
    short_description: Sets kernel parameters, huge pages, the CPU governor and the SSD scheduler
    options:
      tuning_enabled: {type: bool}
      tuning_apply_now: {type: bool}
      tuning_huge_pages: {type: str, choices: [madvise, always, never]}
      tuning_cpu_governor:
        type: str
        choices: [performance, schedutil, ondemand, conservative, powersave]
      tuning_ssd_scheduler: {type: str, choices: [none, mq-deadline, kyber, bfq]}
      tuning_extra_sysctl: {type: dict}
