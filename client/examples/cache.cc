// Reads a flag from a cache of the prefix /flags/.
//
//   example-cache localhost:2379

#include <iostream>

#include "client/client.h"

namespace client = coppice::client;

static int Fail(const coppice::Status& status) {
  std::cerr << status << '\n';
  return 1;
}

int main(int argc, char** argv) {
  client::Client store({.endpoints = {argv + 1, argv + argc},
                        .caches = {{.prefix = "/flags/", .max_age = coppice::kSecond}}});
  if (const auto loaded = store.WaitForCache("/flags/"); !loaded.ok()) return Fail(loaded);

  etcdserverpb::RangeRequest get;
  get.set_key("/flags/colour");
  const auto found =
      store.Range(get, {.mode = coppice::ReadMode::kBounded, .max_staleness = coppice::kSecond});
  if (!found.ok()) return Fail(found.status);
  for (const auto& kv : found.reply.kvs()) {
    std::cout << kv.value() << ' ' << found.served.consistency << ' ' << found.served.staleness
              << '\n';
  }
  return 0;
}
