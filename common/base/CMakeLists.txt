coppice_library(base
  SOURCES byte_semaphore.cc check.cc coding.cc crc32c.cc duration.cc entry.cc failpoint.cc failpoint_rules.cc log.cc metrics.cc pem_text.cc
          disk_quota.cc last_words.cc memory_plan.cc printable.cc receive_window.cc stray_text.cc thread.cc version.cc
  DEPS absl::status absl::statusor absl::strings absl::time fmt::fmt Threads::Threads)

coppice_test(base_test
  SOURCES account_test.cc backoff_test.cc budget_test.cc checked_bytes_test.cc coding_test.cc crc32c_test.cc due_queue_test.cc entry_test.cc failpoint_test.cc metrics_test.cc recycled_test.cc rng_test.cc
          memory_plan_test.cc printable_test.cc receive_window_test.cc stray_text_test.cc tagged_test.cc
  DEPS base)
