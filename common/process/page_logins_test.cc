#include "common/process/page_logins.h"

#include <gtest/gtest.h>

#include <string>

#include "common/process/listeners.h"

namespace coppice::process {
namespace {

// Returns a letter for each metrics listener: y if it takes logins, n if not.
std::string PageLoginsAt(std::string_view clients, std::string_view metrics,
                         std::string_view hosts = "*") {
  CommonFlags flags;
  EXPECT_TRUE(flags.http_access.SetHosts(hosts).ok());
  flags.listen_client_urls = *api::ParseListenUrls("clients", clients);
  flags.listen_metrics_urls = *api::ParseUrls("metrics", metrics);
  const std::vector<Status> checks = CheckPageLogins(flags);
  std::string letters;
  for (const Binding& binding : MetricsBindings(flags)) {
    letters += checks.at(static_cast<std::size_t>(binding.listener)).ok() ? 'y' : 'n';
  }
  return letters;
}

TEST(PageLogins, NeedTlsIfAnyClientUrlHasIt) {
  EXPECT_EQ(PageLoginsAt("http://0.0.0.0:1", "http://0.0.0.0:2,https://0.0.0.0:3"), "yy");
  EXPECT_EQ(PageLoginsAt("https://0.0.0.0:1", "http://127.0.0.1:2,https://0.0.0.0:3"), "ny");
  EXPECT_EQ(PageLoginsAt("http://localhost:4,https://0.0.0.0:1", "http://0.0.0.0:2"), "n");
  EXPECT_EQ(PageLoginsAt("https://0.0.0.0:1", "http://0.0.0.0:2,https://0.0.0.0:2"), "n");
}

TEST(PageLogins, NeedTlsIfClientUrlsCheckTheHost) {
  EXPECT_EQ(PageLoginsAt("http://0.0.0.0:1", "http://0.0.0.0:2,https://0.0.0.0:3", "db"), "ny");
}

TEST(PageLogins, AreLocalIfAllClientUrlsAre) {
  EXPECT_EQ(PageLoginsAt("http://localhost:1,unix://client.sock,http://[::1]:1",
                         "http://0.0.0.0:2,http://127.0.0.2:3,http://127.example:4"),
            "nyn");
  EXPECT_EQ(PageLoginsAt("http://localhost:1,http://10.0.0.1:1", "http://0.0.0.0:2"), "y");
}

}  // namespace
}  // namespace coppice::process
