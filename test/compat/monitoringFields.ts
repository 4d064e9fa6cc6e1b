/** The fields of Redis 8.8 that Orlop leaves out, by the reason. `*` stands for any text. */

const names = (byReason: Readonly<Record<string, string>>): string[] =>
  Object.values(byReason).flatMap((text) => text.split(/\s+/));

export const INFO_LEFT_OUT = names({
  'SpamAssassin would switch to a script on keys of several slots': 'used_memory_lua*',
  "Redis' build and event loop": `redis_git_* redis_build_id monotonic_clock multiplexing_api
    atomicvar_api gcc_version process_supervised hz configured_hz lru_clock executable config_file
    listener0 io_thread* eventloop_* instantaneous_eventloop_* total_client_processing_events
    avg_pipeline_length* total_reads_processed total_writes_processed active_clients
    reply_buffer_* client_recent_max_* clients_in_timeout_table used_cpu_*_main_thread`,
  "Redis' allocator and its parts of the memory": `allocator_* rss_overhead_* used_memory_startup
    used_memory_vm_* used_memory_scripts* mem_fragmentation_bytes mem_not_counted_for_evict
    mem_clients_* mem_allocator mem_overhead_* *active_defrag_* lazyfree*`,
  'snapshots, rewrites and forks': `rdb_* aof_*rewrite* aof_last_cow_size mem_aof_buffer
    async_loading current_cow_* current_fork_perc current_save_* latest_fork_usec total_forks
    used_cpu_*_children dump_payload_sanitizations`,
  "Redis' replication and cluster bus": `master_failover_state master_replid* second_repl_offset
    repl_backlog_* sync_* *_repl_*put_bytes instantaneous_*_repl_kbps mem_*replica* mem_cluster_*
    slave_expires_tracked_keys cluster_connections migrate_cached_sockets unexpected_error_replies`,
  "Redis' cycles of expiry and eviction": `expired_keys_active expired_stale_perc expire_cycle_*
    expired_time_cap_reached_count *_eviction_exceeded_time`,
  'functions, modules, ACLs and the expiry of fields': `number_of_functions number_of_libraries
    used_memory_functions module* acl_* expired_subkeys* db0_distrib_*`,
  'not counted, or only in the metrics': `watching_clients total_watched_keys total_blocking_keys*
    used_memory_peak_time used_memory_*_perc number_of_cached_scripts evicted_scripts
    evicted_clients instantaneous_input_kbps instantaneous_output_kbps tracking_total_prefixes
    client_query_buffer_limit_disconnections slowlog_commands_*`,
});

export const CLIENT_LEFT_OUT = names({
  "Redis' event loop": 'fd events read-events avg-pipeline-len-*',
  "Redis' buffers": 'rbs rbp omem-*',
});
