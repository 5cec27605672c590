#include <gtest/gtest.h>

#include <limits>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/auth/rows.h"
#include "common/backup/bolt_writer.h"
#include "common/backup/etcd_file.h"
#include "common/backup/etcd_reader.h"
#include "common/backup/etcd_rows.h"
#include "common/backup/sha256.h"
#include "common/mvcc/etcd_row.h"
#include "common/mvcc/lease_index.h"
#include "common/mvcc/memory_engine.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/rows.h"
#include "common/replica/read_lease/prefixes.h"

namespace coppice::backup {
namespace {

using mvcc::KvEngine;
using mvcc::Record;
using Hash = EtcdReader::Hash;

constexpr std::int64_t kLease = 0x7b;

std::string FileOf(const KvEngine& engine) {
  const auto snapshot = engine.TakeSnapshot();
  EtcdFile file(*snapshot);
  EXPECT_TRUE(file.Measure([] { return true; }).ok());
  std::string out;
  while (file.Next(10'000, out).value()) {
  }
  EXPECT_EQ(out.size(), file.bytes());
  return out;
}

std::vector<std::pair<std::string, std::string>> RowsOf(const KvEngine& engine,
                                                        KvEngine::Family family,
                                                        std::string_view prefix = "") {
  std::vector<std::pair<std::string, std::string>> rows;
  EXPECT_TRUE(engine
                  .Scan(family, prefix, "",
                        [&](std::string_view key, std::string_view value) {
                          if (!key.starts_with(prefix)) return false;
                          rows.emplace_back(key, value);
                          return true;
                        })
                  .ok());
  return rows;
}

class EtcdBackup : public testing::Test {
 protected:
  EtcdBackup() {
    std::vector<KvEngine::Write> writes;
    const auto add = [&](const mvcc::RecordPtr& record) {
      writes.push_back(mvcc::RowWrite(*record));
    };
    add(Record::Make({.key = "a", .value = "1", .create = 2, .id = {2, 0}, .version = 1}));
    add(Record::Make({.key = "b", .value = "", .create = 2, .id = {2, 1}, .version = 1}));
    add(Record::Make(
        {.key = "a", .value = "2", .create = 2, .id = {3, 0}, .version = 2, .lease = kLease}));
    add(Record::MakeTombstone("b", {4, 0}));
    for (int i = 5; i < 3000; ++i) {
      add(Record::Make({.key = "k" + std::to_string(i % 1000),
                        .value = std::string(static_cast<std::size_t>(i % 200), 'v'),
                        .create = i,
                        .id = {i, 0},
                        .version = 1}));
    }
    AddMeta(writes, mvcc::kMetaApplied, mvcc::EncodeApplied({Index(5000), Term(7), 2999}));
    AddMeta(writes, mvcc::kMetaCompact, mvcc::EncodeRevision(3));
    AddMeta(writes, mvcc::LeaseKey(kLease), mvcc::EncodeLease({kLease, 60, 20, Index(9)}));
    EXPECT_TRUE(engine_.Apply(writes).ok());
  }
  static void AddMeta(std::vector<KvEngine::Write>& writes, std::string_view key,
                      std::string value) {
    writes.push_back({KvEngine::Family::kMeta, std::string(key), std::move(value)});
  }
  static mvcc::AppliedMark MarkOf(const KvEngine& engine) {
    std::string bytes;
    mvcc::AppliedMark mark;
    EXPECT_TRUE(engine.Get(KvEngine::Family::kMeta, mvcc::kMetaApplied, bytes).ok());
    EXPECT_TRUE(mvcc::DecodeApplied(bytes, mark));
    return mark;
  }

  mvcc::MemoryEngine engine_;
};

TEST_F(EtcdBackup, AStoreComesBackAsItWas) {
  const std::string file = FileOf(engine_);
  const auto reader = EtcdReader::Open(file, Hash::kNeeded);
  ASSERT_TRUE(reader.ok()) << reader.status();
  mvcc::MemoryEngine restored;
  ASSERT_TRUE(reader->Fill(restored, {}).ok());
  EXPECT_EQ(RowsOf(restored, KvEngine::Family::kRev), RowsOf(engine_, KvEngine::Family::kRev));
  EXPECT_EQ(MarkOf(restored).revision, 2999);
  EXPECT_EQ(MarkOf(restored).applied, Index(EtcdReader::kAppliedIndex));
  std::string compact;
  ASSERT_TRUE(restored.Get(KvEngine::Family::kMeta, mvcc::kMetaCompact, compact).ok());
  EXPECT_EQ(compact, mvcc::EncodeRevision(3));
  const auto leases = RowsOf(restored, KvEngine::Family::kMeta, mvcc::kMetaLeases);
  ASSERT_EQ(leases.size(), 1U);
  mvcc::Lease lease;
  ASSERT_TRUE(mvcc::DecodeLease(leases[0].second, lease));
  EXPECT_EQ(lease.ttl, 60);
  EXPECT_EQ(lease.remaining, 20);
}

TEST_F(EtcdBackup, ASummaryIsThatOfEtcdutl) {
  const std::string file = FileOf(engine_);
  const auto reader = EtcdReader::Open(file, Hash::kNeeded);
  ASSERT_TRUE(reader.ok());
  const auto of_file = reader->Summarize();
  ASSERT_TRUE(of_file.ok()) << of_file.status();
  EXPECT_EQ(of_file->revision, 2999);
  EXPECT_EQ(of_file->keys, 1001U);  // a, and a thousand of k
  EXPECT_EQ(of_file->bytes, file.size() - Sha256::kBytes);
  EXPECT_EQ(of_file->version, "3.6.0");
}

TEST_F(EtcdBackup, AJumpOfTheRevisionOutlivesTheNextBackup) {
  const std::string file = FileOf(engine_);
  mvcc::MemoryEngine bumped;
  ASSERT_TRUE(EtcdReader::Open(file, Hash::kNeeded)->Fill(bumped, {.bump = 1'000'000}).ok());
  EXPECT_EQ(MarkOf(bumped).revision, 1'002'999);
  const std::string again = FileOf(bumped);
  mvcc::MemoryEngine restored;
  ASSERT_TRUE(EtcdReader::Open(again, Hash::kNeeded)->Fill(restored, {}).ok());
  EXPECT_EQ(MarkOf(restored).revision, 1'002'999);
  EXPECT_FALSE(EtcdReader::Open(file, Hash::kNeeded)
                   ->Fill(restored, {.bump = std::numeric_limits<Revision>::max()})
                   .ok());
}

TEST_F(EtcdBackup, AFileThatIsNotAsItWasIsRefused) {
  const std::string file = FileOf(engine_);
  for (std::size_t at = 0; at < file.size(); at += 997) {
    std::string damaged = file;
    damaged[at] ^= 1;
    EXPECT_EQ(EtcdReader::Open(damaged, Hash::kIfThere).status().code(), StatusCode::kDataLoss)
        << at;
  }
  const std::string_view bare = std::string_view(file).substr(0, file.size() - Sha256::kBytes);
  EXPECT_FALSE(EtcdReader::Open(bare, Hash::kNeeded).ok());
  EXPECT_TRUE(EtcdReader::Open(bare, Hash::kIfThere).ok());
}

std::string RootUser(std::string hash = "$2a$10$hash") {
  return auth::EncodeUser({.name = "root", .password = std::move(hash), .roles = {"root"}});
}

std::string FormatOf(const KvEngine& engine) {
  return RowsOf(engine, KvEngine::Family::kMeta, mvcc::kMetaFormat).at(0).second;
}

// What the writer of this library never makes.
std::string Made(std::string_view version, std::string_view enabled,
                 const std::string& root = RootUser()) {
  const auto write = [&](BoltWriter& writer) {
    writer.BeginBucket("auth");
    writer.Put("authEnabled", enabled);
    writer.EndBucket();
    writer.BeginBucket("authUsers");
    writer.Put("root", root);
    writer.EndBucket();
    writer.BeginBucket("key");
    writer.EndBucket();
    writer.BeginBucket("meta");
    if (!version.empty()) writer.Put("storageVersion", version);
    writer.EndBucket();
    return writer.Finish();
  };
  BoltWriter count(nullptr, {});
  const BoltWriter::Size size = write(count);
  std::string file;
  BoltWriter writer(&file, size);
  write(writer);
  return file;
}

TEST(EtcdBackupFile, OfANewerEtcdIsRefusedByName) {
  for (const char* version : {"", "3.5.0", "3.7.0"}) {
    EXPECT_TRUE(EtcdReader::Open(Made(version, ""), Hash::kIfThere).ok()) << version;
  }
  for (const char* version : {"3.8.0", "4.0.0", "x"}) {
    const Status status = EtcdReader::Open(Made(version, ""), Hash::kIfThere).status();
    EXPECT_EQ(status.code(), StatusCode::kFailedPrecondition) << version;
    EXPECT_NE(MessageOf(status).find(version), std::string_view::npos) << status;
  }
}

TEST(EtcdBackupFile, KeepsAuthenticationEnabledButNeverTheTokenKey) {
  const std::string file = Made("3.6.0", "\x01");
  mvcc::MemoryEngine restored;
  ASSERT_TRUE(EtcdReader::Open(file, Hash::kIfThere)->Fill(restored, {}).ok());
  EXPECT_EQ(FormatOf(restored), "2");
  const std::vector<KvEngine::Write> own = {{KvEngine::Family::kMeta, "auth/state", "token key"}};
  ASSERT_TRUE(restored.Apply(own).ok());
  const std::string next = FileOf(restored);
  EXPECT_EQ(next.find("token key"), std::string::npos);
  mvcc::MemoryEngine again;
  ASSERT_TRUE(EtcdReader::Open(next, Hash::kNeeded)->Fill(again, {}).ok());
  const std::vector<std::pair<std::string, std::string>> expected = {
      {"etcd/auth/authEnabled", "\x01"}, {"etcd/authUsers/root", RootUser()}};
  EXPECT_EQ(RowsOf(again, KvEngine::Family::kMeta, kKeptPrefix), expected);
}

TEST(EtcdBackupFile, WithoutAuthKeepsTheUsersAndTheOldFormat) {
  const std::string file = Made("3.6.0", "\x01");
  mvcc::MemoryEngine restored;
  ASSERT_TRUE(EtcdReader::Open(file, Hash::kIfThere)->Fill(restored, {.without_auth = true}).ok());
  EXPECT_EQ(FormatOf(restored), "1");
  const std::vector<std::pair<std::string, std::string>> expected = {
      {"etcd/auth/authEnabled", std::string(1, '\0')}, {"etcd/authUsers/root", RootUser()}};
  EXPECT_EQ(RowsOf(restored, KvEngine::Family::kMeta, kKeptPrefix), expected);
}

TEST(EtcdBackupFile, UnusableRulesAreRestoredOnlyWithoutAuth) {
  const std::vector<std::pair<std::string, StatusCode>> cases = {
      {Made("", "\x01", "\x0a\x7f"), StatusCode::kDataLoss},
      {Made("", "\x01", auth::EncodeUser({.name = "ann"})), StatusCode::kDataLoss},
      {Made("", "\x02"), StatusCode::kDataLoss},
      {Made("", "\x01", auth::EncodeUser({.name = "root"})), StatusCode::kFailedPrecondition}};
  for (const auto& [file, code] : cases) {
    const auto reader = EtcdReader::Open(file, Hash::kIfThere);
    mvcc::MemoryEngine engine;
    EXPECT_EQ(reader->Fill(engine, {}).code(), code);
    EXPECT_TRUE(reader->Fill(engine, {.without_auth = true}).ok());
    EXPECT_EQ(RowsOf(engine, KvEngine::Family::kMeta, kKeptPrefix).size(),
              code == StatusCode::kDataLoss ? 1U : 2U);
  }
}

TEST(EtcdBackupFile, ACostlyHashIsWarnedOf) {
  std::vector<std::string> warnings;
  const auto warn = [&warnings](const std::string& text) { warnings.push_back(text); };
  for (const char* hash : {"$2a$14$hash", "$2a$15$hash"}) {
    const std::string file = Made("", "\x01", RootUser(hash));
    mvcc::MemoryEngine engine;
    ASSERT_TRUE(EtcdReader::Open(file, Hash::kIfThere)->Fill(engine, {.warn = warn}).ok());
  }
  ASSERT_EQ(warnings.size(), 1U);
  EXPECT_NE(warnings[0].find("--bcrypt-cost 15"), std::string::npos);
}

std::string ListRow(const std::vector<std::string>& prefixes,
                    Micros duration = replica::LeasedPrefixes().duration,
                    std::uint64_t version = 7) {
  replica::LeasedPrefixes list{.version = version, .duration = duration};
  for (const std::string& prefix : prefixes) list.ranges.emplace_back().begin = prefix;
  return replica::EncodeLeasedPrefixes(list);
}

// BackupOfReadLeases backs up a store that has a read lease list, and restores it.
class BackupOfReadLeases : public testing::Test {
 protected:
  Status RoundTrip(const std::string& row, bool auth_enabled = false,
                   const EtcdReader::FillOptions& options = {}) {
    mvcc::MemoryEngine source;
    const std::vector<KvEngine::Write> writes = {
        {KvEngine::Family::kMeta, std::string(replica::kLeasedPrefixesKey), row},
        {KvEngine::Family::kMeta, "etcd/auth/authEnabled", std::string(1, auth_enabled ? 1 : 0)},
        {KvEngine::Family::kMeta, "etcd/authUsers/root", RootUser()}};
    COPPICE_RETURN_IF_ERROR(source.Apply(writes));
    const std::string file = FileOf(source);
    COPPICE_ASSIGN_OR_RETURN(const EtcdReader reader, EtcdReader::Open(file, Hash::kNeeded));
    restored_ = std::make_unique<mvcc::MemoryEngine>();
    return reader.Fill(*restored_, options);
  }
  std::string RestoredRow() const {
    const auto rows = RowsOf(*restored_, KvEngine::Family::kMeta, replica::kLeasedPrefixesKey);
    return rows.empty() ? "absent" : rows[0].second;
  }

  std::unique_ptr<mvcc::MemoryEngine> restored_;
};

TEST_F(BackupOfReadLeases, KeepsTheListInFormat3WithOrWithoutAuth) {
  const std::string row = ListRow({"/config/", "\xff"}, 3 * kSecond);
  for (const bool auth_enabled : {false, true}) {
    for (const bool without_auth : {false, true}) {
      ASSERT_TRUE(RoundTrip(row, auth_enabled, {.without_auth = without_auth}).ok());
      EXPECT_EQ(RestoredRow(), row);
      EXPECT_EQ(FormatOf(*restored_), "3");
    }
  }
}

TEST_F(BackupOfReadLeases, KeepsTheLargestList) {
  std::vector<std::string> prefixes;
  prefixes.reserve(replica::kLeasedPrefixesMax);
  for (std::size_t i = 0; i < replica::kLeasedPrefixesMax; ++i) {
    prefixes.emplace_back(replica::kLeasedPrefixBytesMax, static_cast<char>('0' + i));
  }
  ASSERT_TRUE(RoundTrip(ListRow(prefixes)).ok());
  EXPECT_EQ(RestoredRow(), ListRow(prefixes));
}

TEST_F(BackupOfReadLeases, KeepsAChangedDurationWithoutPrefixes) {
  ASSERT_TRUE(RoundTrip(ListRow({}, kSecond)).ok());
  EXPECT_EQ(RestoredRow(), ListRow({}, kSecond));
  EXPECT_EQ(FormatOf(*restored_), "3");
}

TEST_F(BackupOfReadLeases, RestoresAnEmptiedListToTheOlderFormat) {
  for (const bool auth_enabled : {false, true}) {
    ASSERT_TRUE(RoundTrip(ListRow({}), auth_enabled).ok());
    EXPECT_EQ(RestoredRow(), "absent");
    EXPECT_EQ(FormatOf(*restored_), auth_enabled ? "2" : "1");
  }
}

TEST_F(BackupOfReadLeases, RefusesAMalformedList) {
  const std::string whole = ListRow({"/config/"});
  for (const std::string& row : {whole.substr(0, whole.size() - 1), ListRow({"/a", "/a/b"}),
                                 ListRow({"/a"}, 60 * kSecond), ListRow({"/a"}, kSecond, 0)}) {
    const Status status = RoundTrip(row);
    EXPECT_EQ(status.code(), StatusCode::kDataLoss);
    EXPECT_EQ(MessageOf(status), "its read lease list is malformed: use another backup");
  }
}

TEST(EtcdBackupFile, RefusesAPutAndATombstoneAsTheSameVersion) {
  const mvcc::RecordPtr put = Record::Make({.key = "a", .create = 2, .id = {2, 0}, .version = 1});
  const auto write = [&put](std::string* out, const BoltWriter::Size& size) {
    BoltWriter bolt(out, size);
    bolt.BeginBucket(kKeyBucket);
    for (const bool tombstone : {false, true}) {
      bolt.Put(mvcc::EtcdKey(put->id(), tombstone), put->encoded());
    }
    bolt.EndBucket();
    return bolt.Finish();
  };
  std::string file;
  write(&file, write(nullptr, {}));
  mvcc::MemoryEngine engine;
  EXPECT_EQ(MessageOf(EtcdReader::Open(file, Hash::kIfThere)->Fill(engine, {})),
            "the row at revision 2 does not read as one");
}

TEST(EtcdBackupFile, HasNoCoppiceBucketWithoutAReadLeaseList) {
  mvcc::MemoryEngine engine;
  const std::vector<KvEngine::Write> next_row = {{KvEngine::Family::kMeta, "cluster/version", "x"}};
  ASSERT_TRUE(engine.Apply(next_row).ok());
  EXPECT_EQ(FileOf(engine).find(kCoppiceBucket), std::string::npos);
}

}  // namespace
}  // namespace coppice::backup
