#include "common/tls/validity.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <ctime>

#include "common/tls/credentials.h"
#include "common/tls/test_authority.h"

namespace coppice::tls {
namespace {

using Found = Finding::State;

constexpr std::int64_t kHour = 3600;
constexpr std::int64_t kDay = 24 * kHour;

Finding JudgeOwn(std::int64_t from, std::int64_t until, std::int64_t now) {
  return Judge({FileUse::kCertificate, "a.pem", {{"a", from, until, Dependence::kEssential}}}, now);
}

Pair Issue(const std::string& name, int days, const Pair* issuer = nullptr) {
  return *MakePair({name, {}, days, /*intermediate=*/true}, issuer);
}

// Has the same subject and key.
Pair Renew(const Pair& old, int days, const Pair& issuer) {
  Pair copy{CertificatePtr(X509_dup(old.certificate.get())), nullptr};
  X509_gmtime_adj(X509_getm_notAfter(copy.certificate.get()), days * kDay);
  X509_sign(copy.certificate.get(), issuer.key.get(), EVP_sha256());
  return copy;
}

struct Files {
  Finding own;
  Finding authorities;
};

Files JudgeFiles(const std::vector<const Pair*>& chain, const std::vector<const Pair*>& trusted) {
  std::vector<LoadedFile> files;
  for (const auto* pairs : {&chain, &trusted}) {
    LoadedFile& file = files.emplace_back();
    file.use = pairs == &chain ? FileUse::kCertificate : FileUse::kAuthorities;
    for (const Pair* each : *pairs)
      file.certificates.emplace_back(X509_dup(each->certificate.get()));
  }
  const std::vector<DatedFile> dated = DateFiles(files);
  return {Judge(dated.at(0), std::time(nullptr)), Judge(dated.at(1), std::time(nullptr))};
}

TEST(Validity, TheWarningComesInTheLastFifthOfTheLifetimeOrTheLastMonth) {
  EXPECT_EQ(JudgeOwn(0, 365 * kDay, 334 * kDay).state, Found::kValid);
  EXPECT_EQ(JudgeOwn(0, 365 * kDay, 335 * kDay).state, Found::kDue);
  EXPECT_EQ(JudgeOwn(0, 90 * kDay, 61 * kDay).state, Found::kValid);
  EXPECT_EQ(JudgeOwn(0, 90 * kDay, 72 * kDay).state, Found::kDue);
  EXPECT_EQ(JudgeOwn(0, 2 * kDay, kDay + kHour).state, Found::kValid);
  const Finding last = JudgeOwn(0, kDay, kDay - 1);
  EXPECT_EQ(last.text, "the certificate \"a\" in a.pem expires at 1970-01-02T00:00:00Z");
  EXPECT_FALSE(last.fails_handshakes);
  EXPECT_TRUE(JudgeOwn(0, kDay, kDay).fails_handshakes);
}

TEST(Validity, ACertificateFromTheFutureFailsUnlessTheClockIsOnlyALittleBehind) {
  EXPECT_EQ(JudgeOwn(kDay, 9 * kDay, kDay - 60).state, Found::kValid);
  const Finding early = JudgeOwn(kDay, 9 * kDay, 0);
  EXPECT_TRUE(early.fails_handshakes);
  EXPECT_THAT(early.text, testing::ContainsRegex("not valid before 1970-01-02.*clock"));
}

TEST(Validity, AShortLivedCertificateDoesNotHideItsIssuer) {
  const Finding found = Judge({FileUse::kCertificate,
                               "a.pem",
                               {{"a", 0, kDay, Dependence::kEssential},
                                {"issuer", -365 * kDay, 9 * kDay, Dependence::kEssential}}},
                              kHour);
  EXPECT_EQ(found.state, Found::kDue);
  EXPECT_EQ(found.expiry, kDay);
  EXPECT_THAT(found.text, testing::HasSubstr("\"issuer\""));
}

TEST(Validity, AnExpiredIntermediateFailsHandshakesUnlessThereMayBeAnotherPath) {
  const Pair root = Issue("root", 900);
  const Pair middle = Issue("middle", -1, &root);
  const Pair leaf = Issue("leaf", 90, &middle);
  const Finding broken = JudgeFiles({&leaf, &middle}, {&root}).own;
  EXPECT_TRUE(broken.fails_handshakes);
  EXPECT_THAT(broken.text, testing::HasSubstr("\"middle\""));

  const Pair renewed = Renew(middle, 900, root);
  EXPECT_EQ(JudgeFiles({&leaf, &middle, &renewed}, {&root}).own.state, Found::kValid);
  const Pair lower = Issue("lower", 900, &middle);
  const Pair below = Issue("below", 90, &lower);
  for (const Finding& unsure : {JudgeFiles({&leaf, &middle}, {&renewed}).own,
                                JudgeFiles({&below, &lower, &middle}, {&root}).own}) {
    EXPECT_EQ(unsure.state, Found::kInvalid);
    EXPECT_FALSE(unsure.fails_handshakes);
  }
}

TEST(Validity, AnExpiredCaFailsHandshakesOnlyIfItsFileHasNoValidOne) {
  const Pair old = Issue("ca", -1);
  const Pair current = Issue("ca", 900);
  const Pair leaf = Issue("leaf", 90, &current);
  const Finding leftover = JudgeFiles({&leaf}, {&old, &current}).authorities;
  EXPECT_EQ(leftover.state, Found::kDue);
  EXPECT_FALSE(leftover.fails_handshakes);
  EXPECT_THAT(leftover.text, testing::HasSubstr("remove it"));
  EXPECT_TRUE(JudgeFiles({&leaf}, {&old}).authorities.fails_handshakes);

  const Pair orphan = Issue("leaf", 90, &old);
  const Finding needed = JudgeFiles({&orphan}, {&current, &old}).authorities;
  EXPECT_EQ(needed.state, Found::kInvalid);
  EXPECT_FALSE(needed.fails_handshakes);
  const Pair renewed = Renew(old, 900, old);
  EXPECT_EQ(JudgeFiles({&orphan}, {&old, &renewed}).authorities.state, Found::kValid);
}

TEST(Validity, TheLoadedFilesCountAndARenewalNeedsNoConnection) {
  TestAuthority authority;
  const Options options = authority.Certify("node", -1);
  const io::MakeStreamFilter filters = *MakeFilters(options);
  ASSERT_EQ(CheckValidity(filters).size(), 2U);
  EXPECT_TRUE(CheckValidity(filters)[0].fails_handshakes);
  authority.Write("node.pem", "damaged");
  EXPECT_THAT(CheckValidity(filters)[0].text, testing::ContainsRegex("expired.*not be loaded"));
  authority.Certify("node", 90);
  EXPECT_EQ(CheckValidity(filters)[0].state, Found::kValid);
}

TEST(Validity, GeneratedCertificatesAndPlainTextHaveNoFindings) {
  Options options;
  options.self_signed_for = {"localhost"};
  options.self_signed_days = -1;
  EXPECT_TRUE(CheckValidity(*MakeFilters(options)).empty());
  EXPECT_TRUE(CheckValidity(nullptr).empty());
}

}  // namespace
}  // namespace coppice::tls
