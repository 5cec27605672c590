find_package(OpenSSL REQUIRED)

coppice_library(tls
  SOURCES certificate.cc cipher_suites.cc context.cc credentials.cc filter.cc make_pair.cc pem_files.cc
          library_check.cc monitor.cc validity.cc
  DEPS io base OpenSSL::SSL OpenSSL::Crypto fmt::fmt)

coppice_library(tls_test_authority
  SOURCES test_authority.cc
  DEPS tls)

coppice_test(tls_test
  SOURCES certificate_test.cc context_test.cc credentials_test.cc pem_files_test.cc reload_retry_test.cc
          validity_test.cc
  DEPS tls_test_authority)
