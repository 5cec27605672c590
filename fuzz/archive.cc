// What is read from an archive's target. The first byte selects a parser.

#include <string>
#include <vector>

#include "common/archive/object.h"
#include "common/archive/targets/s3_reply.h"
#include "common/archive/targets/s3_text.h"
#include "common/base/check.h"
#include "common/base/checked_bytes.h"
#include "fuzz/input.h"
#include "fuzz/target.h"

namespace coppice::fuzz {
namespace {

enum ArchiveParser : char { kName, kObject, kObjectWithoutChecksum, kListing, kCredentials };
constexpr int kArchiveParsers = kCredentials + 1;

void CheckArchiveName(std::string_view text) {
  const std::optional<archive::Name> name = archive::Name::Parse(text);
  if (!name) return;
  COPPICE_CHECK(name->ToString() == text && text.find('.') == std::string_view::npos);
  COPPICE_CHECK(text.starts_with(archive::NameBefore(name->kind, name->chain, name->last)));
}

void CheckArchiveObject(std::string_view object) {
  archive::Header header;
  std::string_view body;
  if (!archive::DecodeObject(object, header, body).ok()) return;
  for (const mvcc::CheckpointFile& file : header.files) {
    COPPICE_CHECK(file.name.find('/') == std::string::npos && !file.name.starts_with('.'));
  }
  const std::string again = archive::EncodeObject(header, body);
  archive::Header second;
  std::string_view second_body;
  COPPICE_CHECK(archive::DecodeObject(again, second, second_body).ok());
  COPPICE_CHECK(archive::EncodeObject(second, second_body) == again);
  (void)archive::Contradict(header, second);
  const auto entries = archive::DecodeEntries(header, body);
  if (entries.ok()) COPPICE_CHECK(archive::EncodeObject(header, *entries) == again);
}

void RunArchive(std::string_view bytes) {
  Input input(bytes);
  const int parser = input.Byte() % kArchiveParsers;
  std::string text(input.Rest());
  if (parser == kName) return CheckArchiveName(text);
  if (parser == kObjectWithoutChecksum) AppendChecksum(text);
  if (parser == kObject || parser == kObjectWithoutChecksum) return CheckArchiveObject(text);
  if (parser == kListing) {
    const archive::S3Verdict verdict = archive::ClassifyReply(archive::S3Call::kPut, {404, text});
    COPPICE_CHECK(!verdict.status.ok() &&
                  MessageOf(verdict.status).find('\n') == std::string::npos);
    const auto session = archive::ParseSession(text);
    COPPICE_CHECK(!session.ok() || archive::CheckCredentials(session->credentials).ok());
    const auto page = archive::ParseListing(text);
    COPPICE_CHECK(!page.ok() || page->keys.size() <= text.size() / sizeof("<Contents>"));
    return;
  }
  const auto keys = archive::ParseCredentials(text, "default");
  if (!keys.ok()) return;
  const std::string all = keys->key_id + keys->secret + keys->session_token;
  COPPICE_CHECK(all.find_first_of(std::string_view("\r\n\0", 3)) == std::string::npos);
}

std::vector<std::string> ArchiveSeeds() {
  const auto seed = [](char parser, const std::string& rest) { return parser + rest; };
  archive::Header header{
      {archive::Kind::kSegment, archive::ChainName("l1", 7), Index(5), 9, 5, 3, 8}};
  header.lineage = {std::make_shared<const replica::TermStarts>(
                        replica::TermStarts{{{Index(1), Term(1)}, Term(0), 42}}),
                    {Index(5), Term(1)}};
  const std::vector entries{Entry::Make(Term(1), Index(5), RecordKind::kNoop, "")};
  const std::string segment = archive::EncodeObject(header, entries);
  header.files = {{"CURRENT", 16}};
  header.hash = {1, 3, 2};
  const std::string base = archive::EncodeObject(header);
  return {
      seed(kName, header.name.ToString()),
      seed(kObject, segment),
      seed(kObjectWithoutChecksum, segment.substr(0, segment.size() - 4)),
      seed(kObjectWithoutChecksum, base.substr(0, base.size() - 4)),
      seed(kListing,
           "<ListBucketResult><IsTruncated>true</IsTruncated>"
           "<Contents><Key>a&amp;b</Key></Contents><CommonPrefixes><Prefix>a/</Prefix>"
           "</CommonPrefixes><NextContinuationToken>t</NextContinuationToken></ListBucketResult>"),
      seed(kListing, "<?xml version='1.0'?><Error a='b'><Code>NoSuchKey</Code><Message/></Error>"),
      seed(kListing,
           "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>"
           "<AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey>"
           "<Expiration>2027-01-03T09:00:00Z</Expiration></Credentials>"
           "</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"),
      seed(kCredentials, "[default]\naws_access_key_id = a\naws_secret_access_key=b\n[x]\n"),
  };
}

}  // namespace

Target ArchiveTarget() {
  return {"archive", RunArchive, ArchiveSeeds};
}

}  // namespace coppice::fuzz
