coppice_binary(log-requests
  SOURCES log_requests.cc
  DEPS check_log)
