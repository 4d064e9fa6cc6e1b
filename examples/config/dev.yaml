# Development settings: small, verbose, reachable only from this machine.
#
#   npx orlop serve --config examples/config/dev.yaml
#
# Every key is also a flag (--memory) and an environment variable (ORLOP_MEMORY). Precedence: flags,
# then variables, then this file, then defaults. `orlop config --config examples/config/dev.yaml`
# shows the effective values and their origins. Unknown keys are rejected.

# No auth token is required on loopback.
host: 127.0.0.1
port: 7700

# 0 serves on the main thread, which simplifies debugging and profiling.
threads: 0

# kb, mb and gb are powers of 1024.
memory: 64mb
max-value: 4mb

# Eviction policy: s3fifo, lru, lfu, tinylfu or fifo.
policy: s3fifo

# Verbose, human-readable logs.
log-level: debug
log-format: text
