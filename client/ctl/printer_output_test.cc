#include <gtest/gtest.h>

#include <cstdio>
#include <functional>
#include <string>

#include "client/ctl/printer.h"

// Scripts parse this output. A change to it needs an entry in CHANGELOG.md.
namespace coppice::ctl {
namespace {

std::string Printed(const char* format, const std::function<Outcome(Printer&)>& print,
                    bool hex = false) {
  testing::internal::CaptureStdout();
  const Outcome failed = print(*MakePrinter(format, hex));
  std::fflush(stdout);
  const std::string text = testing::internal::GetCapturedStdout();
  return failed ? "refused" : text;
}

template <typename Reply>
Reply ReplyAt(std::int64_t revision) {
  Reply reply;
  reply.mutable_header()->set_cluster_id(0xc1);
  reply.mutable_header()->set_member_id(0xa1);
  reply.mutable_header()->set_revision(revision);
  reply.mutable_header()->set_raft_term(3);
  return reply;
}

const std::string kJsonHeader = R"({"cluster_id":193,"member_id":161,"revision":7,"raft_term":3})";
const std::string kFieldsHeader = R"("ClusterID" : 193
"MemberID" : 161
"Revision" : 7
"RaftTerm" : 3
)";

TEST(PinnedOutput, EndpointStatus) {
  auto status = ReplyAt<etcdserverpb::StatusResponse>(7);
  status.set_version("3.7.0");
  status.set_storageversion("3.6.0");
  status.set_dbsize(4000);
  status.set_dbsizeinuse(3000);
  status.set_dbsizequota(8000);
  status.set_leader(0xa1);
  status.set_raftterm(3);
  status.set_raftindex(12);
  status.set_raftappliedindex(11);
  status.mutable_downgradeinfo();
  const auto print = [&](Printer& printer) { return printer.Statuses({{"h:1", status}}); };
  EXPECT_EQ(Printed("simple", print),
            "h:1, a1, 3.7.0, 3.6.0, 4.0 kB, 3.0 kB, 25%, 8.0 kB, true, false, 3, 12, 11, , , "
            "false\n");
  EXPECT_NE(Printed("table", print)
                .find("│ ENDPOINT │ ID │ VERSION │ STORAGE VERSION │ DB SIZE │ IN USE │ "
                      "PERCENTAGE NOT IN USE │ QUOTA  │ IS LEADER │ IS LEARNER │ RAFT TERM │ "
                      "RAFT INDEX │ RAFT APPLIED INDEX │ ERRORS │ DOWNGRADE TARGET VERSION │ "
                      "DOWNGRADE ENABLED │\n"),
            std::string::npos);
  EXPECT_EQ(Printed("json", print),
            R"([{"Endpoint":"h:1","Status":{"header":)" + kJsonHeader +
                R"(,"version":"3.7.0","dbSize":4000,"leader":161,"raftIndex":12,"raftTerm":3,)"
                R"("raftAppliedIndex":11,"dbSizeInUse":3000,"storageVersion":"3.6.0",)"
                R"("dbSizeQuota":8000,"downgradeInfo":{}}}])"
                "\n");
  EXPECT_EQ(Printed("fields", print), kFieldsHeader + R"("Version" : "3.7.0"
"StorageVersion" : "3.6.0"
"DBSize" : 4000
"DBSizeInUse" : 3000
"DBSizeQuota" : 8000
"Leader" : 161
"IsLearner" : false
"RaftIndex" : 12
"RaftTerm" : 3
"RaftAppliedIndex" : 11
"Errors" : []
"Endpoint" : "h:1"
"DowngradeTargetVersion" : ""
"DowngradeEnabled" : false

)");
  EXPECT_EQ(Printed("json", [](Printer& printer) { return printer.Statuses({}); }), "null\n");
}

TEST(PinnedOutput, EndpointHealthHasOnlyHealthyEndpointsOnStandardOutput) {
  const auto print = [](Printer& printer) {
    return printer.Healths({{"h:1", true, 1'500'000, ""}, {"h:2", false, 2'000'000, "down"}});
  };
  testing::internal::CaptureStderr();
  const std::string out = Printed("simple", print);
  EXPECT_EQ(testing::internal::GetCapturedStderr(),
            "h:2 is unhealthy: failed to commit proposal: down\n");
  EXPECT_EQ(out, "h:1 is healthy: successfully committed proposal: took = 1.5ms\n");
  EXPECT_EQ(Printed("json", print),
            R"([{"endpoint":"h:1","health":true,"took":"1.5ms"},)"
            R"({"endpoint":"h:2","health":false,"took":"2ms","error":"down"}])"
            "\n");
}

TEST(PinnedOutput, EndpointHashKv) {
  auto hash = ReplyAt<etcdserverpb::HashKVResponse>(7);
  hash.set_hash(1234);
  hash.set_compact_revision(2);
  hash.set_hash_revision(6);
  const auto print = [&](Printer& printer) { return printer.Hashes({{"h:1", hash}}); };
  EXPECT_EQ(Printed("simple", print), "h:1, 1234, 6\n");
  EXPECT_EQ(Printed("table", print), R"(┌──────────┬──────┬───────────────┐
│ ENDPOINT │ HASH │ HASH REVISION │
├──────────┼──────┼───────────────┤
│      h:1 │ 1234 │             6 │
└──────────┴──────┴───────────────┘
)");
  EXPECT_EQ(Printed("json", print), R"([{"Endpoint":"h:1","HashKV":{"header":)" + kJsonHeader +
                                        R"(,"hash":1234,"compact_revision":2,"hash_revision":6}}])"
                                        "\n");
  EXPECT_EQ(Printed("fields", print), kFieldsHeader + R"("Endpoint" : "h:1"
"Hash" : 1234
"HashRevision" : 6

)");
  EXPECT_EQ(Printed("json", [](Printer& printer) { return printer.Hashes({}); }), "null\n");
}

TEST(PinnedOutput, TxnAndWatchInJson) {
  auto txn = ReplyAt<etcdserverpb::TxnResponse>(7);
  txn.set_succeeded(true);
  txn.add_responses()->mutable_response_range()->mutable_header()->set_revision(7);
  txn.add_responses()->mutable_response_put()->mutable_header()->set_revision(7);
  txn.add_responses()->mutable_response_delete_range()->mutable_header()->set_revision(7);
  txn.add_responses()->mutable_response_txn()->mutable_header()->set_revision(7);
  EXPECT_EQ(Printed("json", [&](Printer& printer) { return printer.Txn(txn); }),
            R"({"header":)" + kJsonHeader +
                R"(,"succeeded":true,"responses":[)"
                R"({"Response":{"response_range":{"header":{"revision":7}}}},)"
                R"({"Response":{"response_put":{"header":{"revision":7}}}},)"
                R"({"Response":{"response_delete_range":{"header":{"revision":7}}}},)"
                R"({"Response":{"response_txn":{"header":{"revision":7}}}}]})"
                "\n");
  auto progress = ReplyAt<etcdserverpb::WatchResponse>(7);
  progress.set_cancel_reason("<&>");
  EXPECT_EQ(Printed("json", [&](Printer& printer) { return printer.Watch(progress); }),
            R"({"Header":)" + kJsonHeader +
                R"(,"Events":null,"CompactRevision":0,"Canceled":false,"Created":false,)"
                "\"CancelReason\":\"\\u003c\\u0026\\u003e\"}\n");
}

TEST(PinnedOutput, KeysWithEmptyFieldsAndOddBytes) {
  auto range = ReplyAt<etcdserverpb::RangeResponse>(7);
  mvccpb::KeyValue& kv = *range.add_kvs();
  kv.set_key(std::string("\0\xff<", 3));
  kv.set_create_revision(2);
  kv.set_mod_revision(3);
  kv.set_version(4);
  kv.set_value("\"\u00e9\n\xc3");
  kv.set_lease(-26);
  const auto get = [&](Printer& printer) { return printer.Get(range); };
  EXPECT_EQ(Printed("simple", get, true), "\\x00\\xff\\x3c\n\\x22\\xc3\\xa9\\x0a\\xc3\n");
  EXPECT_EQ(Printed("fields", get), kFieldsHeader + R"("Key" : "\x00\xff<"
"CreateRevision" : 2
"ModRevision" : 3
"Version" : 4
"Value" : "\"é\n\xc3"
"Lease" : -26
"More" : false
"Count" : 0
)");
  range.add_kvs();
  range.set_more(true);
  range.set_count(9);
  const std::string kvs = R"([{"key":"AP88","create_revision":2,"mod_revision":3,"version":4,)"
                          R"("value":"IsOpCsM=","lease":-26},{}])";
  EXPECT_EQ(Printed("json", get),
            R"({"header":)" + kJsonHeader + R"(,"kvs":)" + kvs + ",\"more\":true,\"count\":9}\n");
  etcdserverpb::DeleteRangeResponse deleted;
  const auto del = [&](Printer& printer) { return printer.Del(deleted); };
  EXPECT_EQ(Printed("json", del), "{}\n");
  deleted.set_deleted(2);
  *deleted.mutable_prev_kvs() = range.kvs();
  EXPECT_EQ(Printed("json", del), R"({"deleted":2,"prev_kvs":)" + kvs + "}\n");
}

TEST(PinnedOutput, ListsOfLeasesAndTheirKeysInJson) {
  etcdserverpb::LeaseLeasesResponse leases;
  const auto list = [&](Printer& printer) { return printer.Leases(leases); };
  EXPECT_EQ(Printed("json", list), "{\"leases\":[]}\n");
  leases.mutable_header()->set_revision(7);
  std::string expected = R"({"revision":7,"leases":[)";
  for (int id = 0; id < 20'000; ++id) {  // several times the printer's buffer
    leases.add_leases()->set_id(id);
    expected += (id == 0 ? "{\"id\":" : ",{\"id\":") + std::to_string(id) + "}";
  }
  EXPECT_TRUE(Printed("json", list) == expected + "]}\n");

  etcdserverpb::LeaseTimeToLiveResponse lease;
  lease.set_ttl(-1);
  const auto show = [&](Printer& printer) { return printer.LeaseTimeToLive(lease, true); };
  const std::string start = R"({"id":0,"ttl":-1,"granted-ttl":0,"keys":)";
  EXPECT_EQ(Printed("json", show), start + "null}\n");
  lease.add_keys("a");
  lease.add_keys("b");
  EXPECT_EQ(Printed("json", show), start + "[\"YQ==\",\"Yg==\"]}\n");
}

TEST(PinnedOutput, AttachStatus) {
  coppice::AttachStatusResponse status;
  status.set_mode(coppice::AttachStatusResponse::FOLLOWING);
  status.set_endpoint("h:1");
  status.set_etcd_version("3.7.1");
  status.set_etcd_cluster_id(0xc1);
  status.set_etcd_revision(9);
  status.set_revision(7);
  status.set_lag_us(1500);
  status.set_verified_revision(5);
  status.set_verified_hash(1234);
  status.set_etcd_members(1);
  coppice::EtcdMemberUse& use = *status.add_direct_use();
  use.set_endpoint("h:1");
  use.set_watchers(2);
  const auto print = [&](Printer& printer) { return printer.AttachStatus(status); };
  EXPECT_EQ(Printed("simple", print), R"(Mode: following
etcd: h:1, version 3.7.1, cluster ID c1
etcd revision: 9
Copied revision: 7
Lag: 1.5ms
Last verified hash: 1234 at revision 5
Direct use of h:1: 2 watchers, 0 requests in 2s
)");
  EXPECT_EQ(Printed("json", print),
            R"({"mode":"following","endpoint":"h:1","etcd_version":"3.7.1","etcd_cluster_id":193,)"
            R"("etcd_revision":9,"revision":7,"lag_us":1500,"verified_revision":5,)"
            R"("verified_hash":1234,"problem":"","activity":"","cutover_running":false,)"
            R"("cutover_error":"","cutover_pause_us":0,"direct_use":[{"endpoint":"h:1","error":"",)"
            R"("watchers":2,"requests":0}],"etcd_members":1})"
            "\n");
}

TEST(PinnedOutput, MemberList) {
  auto list = ReplyAt<etcdserverpb::MemberListResponse>(0);
  etcdserverpb::Member& member = *list.add_members();
  member.set_id(0xa1);
  member.set_name("v1");
  member.add_peerurls("http://h:2");
  member.add_clienturls("http://h:1");
  const auto print = [&](Printer& printer) { return printer.Members(list); };
  EXPECT_EQ(Printed("simple", print), "a1, started, v1, http://h:2, http://h:1, false\n");
  EXPECT_EQ(Printed("fields", print), R"("ClusterID" : 193
"MemberID" : 161
"RaftTerm" : 3
"ID" : 161
"Name" : "v1"
"PeerURL" : "http://h:2"
"ClientURL" : "http://h:1"
"IsLearner" : false

)");
  EXPECT_EQ(Printed("json", print, /*hex=*/true),
            R"({"header":{"cluster_id":"c1","member_id":"a1","raft_term":3},"members":[)"
            R"({"ID":"a1","name":"v1","peerURLs":["http://h:2"],"clientURLs":["http://h:1"]}]})"
            "\n");
}

}  // namespace
}  // namespace coppice::ctl
