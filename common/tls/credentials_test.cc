#include "common/tls/credentials.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/pem.h>

#include <cstdio>

#include "common/io/revocable.h"
#include "common/io/settings_file.h"
#include "common/tls/test_authority.h"

namespace coppice::tls {
namespace {

using ::testing::HasSubstr;
using State = io::StreamFilter::State;

// Both ends of a connection, and what each has said and heard.
struct Ends {
  Ends(const Options& client_options, const Options& server_options,
       const std::string& host = "localhost")
      : Ends((*MakeFilters(client_options))(host), (*MakeFilters(server_options))("")) {}
  Ends(std::unique_ptr<io::StreamFilter> one, std::unique_ptr<io::StreamFilter> other)
      : client(std::move(one)), server(std::move(other)) {
    Pass();
  }

  // Until nobody has anything to say.
  void Pass() {
    std::string to_client;
    std::string to_server;
    client_state = client->Receive({}, heard_by_client, to_server);
    while (!to_server.empty() || !to_client.empty()) {
      if (client_state != State::kFailed) {
        client_state = client->Receive(std::exchange(to_client, {}), heard_by_client, to_server);
      }
      to_client.clear();
      if (server_state != State::kFailed) {
        server_state = server->Receive(std::exchange(to_server, {}), heard_by_server, to_client);
      }
      to_server.clear();
    }
  }

  std::unique_ptr<io::StreamFilter> client;
  std::unique_ptr<io::StreamFilter> server;
  State client_state = State::kHandshake;
  State server_state = State::kHandshake;
  std::string heard_by_client;
  std::string heard_by_server;
};

TEST(Tls, BothEndsProveWhoTheyAreAndWhatTheySayArrives) {
  TestAuthority authority;
  Options options = authority.Certify("v1");
  options.protocols = {"h2", "http/1.1"};
  Ends ends(options, options, "127.0.0.1");
  ASSERT_EQ(ends.client_state, State::kOpen) << ends.client->failure();
  ASSERT_EQ(ends.server_state, State::kOpen) << ends.server->failure();
  EXPECT_EQ(ends.server->peer_name(), "v1");
  EXPECT_EQ(ends.client->protocol(), "h2");

  const std::string text(100'000, 'x');
  std::string wire;
  std::string answer;
  ASSERT_TRUE(ends.client->Send(text, wire));
  EXPECT_EQ(wire.find("xxxx"), std::string::npos);
  // However it is cut.
  for (std::size_t at = 0; at < wire.size(); at += 777) {
    ends.server->Receive(std::string_view(wire).substr(at, 777), ends.heard_by_server, answer);
  }
  EXPECT_TRUE(ends.heard_by_server == text);
  wire.clear();
  ends.client->End(wire);
  EXPECT_EQ(ends.server->Receive(wire, ends.heard_by_server, answer), State::kEnded);
}

TEST(Tls, WhoIsNoneOfTheClusterIsRefusedAndBothEndsSayWhy) {
  TestAuthority authority;
  TestAuthority another("another");
  Options server = authority.Certify("server");
  const Options friend_of_ours = authority.Certify("friend");
  const Options expired = authority.Certify("expired", -2);
  Options nobody;
  nobody.trusted_ca_file = authority.file();
  Options foreign = another.Certify("foreign");
  foreign.trusted_ca_file = authority.file();

  const auto refuses = [&](const Options& client, const char* server_says,
                           const char* client_says) {
    Ends ends(client, server);
    EXPECT_EQ(ends.server_state, State::kFailed) << server_says;
    EXPECT_THAT(ends.server->failure(), HasSubstr(server_says));
    EXPECT_EQ(ends.client_state, State::kFailed) << server_says;
    EXPECT_THAT(ends.client->failure(), HasSubstr(client_says));
  };
  refuses(nobody, "did not return a certificate", "certificate required");
  refuses(foreign, "unable to get local issuer certificate", "unknown ca");
  refuses(expired, "expired", "certificate expired");
  server.allowed_names = {"somebody"};
  refuses(friend_of_ours, "its name is not among the allowed ones", "refuses our handshake");
  server.allowed_names = {"somebody", "friend"};
  EXPECT_EQ(Ends(friend_of_ours, server).server_state, State::kOpen);
  server.crl_file = authority.Revoke("friend");
  refuses(friend_of_ours, "revoked", "revoked");
}

TEST(Tls, AServerMustBeWhoWasAskedFor) {
  TestAuthority authority;
  const Options options = authority.Certify("v1");
  Ends ends(options, options, "example.org");
  EXPECT_EQ(ends.client_state, State::kFailed);
  EXPECT_THAT(ends.client->failure(), HasSubstr("hostname mismatch"));
  Options trusting = options;
  trusting.check_servers = false;
  EXPECT_EQ(Ends(trusting, options, "example.org").server_state, State::kOpen);
}

TEST(Tls, PlainTextIsToldSo) {
  TestAuthority authority;
  const auto server = (*MakeFilters(authority.Certify("v1")))("");
  std::string plain;
  std::string answer;
  EXPECT_EQ(server->Receive("GET / HTTP/1.1\r\n", plain, answer), State::kFailed);
  EXPECT_THAT(answer, HasSubstr("use https://"));
  const auto client = (*MakeFilters(authority.Certify("c")))("localhost");
  client->Receive({}, plain, answer);
  EXPECT_EQ(client->Receive("HTTP/1.1 400 Bad Request\r\n", plain, answer), State::kFailed);
  EXPECT_EQ(client->failure(), "does not speak TLS");
}

TEST(Tls, ANewCertificateIsShownAndABrokenOneIsNot) {
  TestAuthority authority;
  const Options client = authority.Certify("client");
  const Options options = authority.Certify("server");
  const io::MakeStreamFilter make = *MakeFilters(options);
  const auto shown = [&] {
    Ends ends((*MakeFilters(client))("localhost"), make(""));
    return std::string(ends.client->peer_name());
  };
  EXPECT_EQ(shown(), "server");
  const Options next = authority.Certify("next");
  ASSERT_EQ(rename(next.key_file.c_str(), options.key_file.c_str()), 0);
  EXPECT_EQ(shown(), "server") << "the key alone goes with no certificate";
  ASSERT_EQ(rename(next.cert_file.c_str(), options.cert_file.c_str()), 0);
  EXPECT_EQ(shown(), "next");
}

std::string Concatenate(const std::vector<std::string>& paths) {
  std::string contents;
  for (const std::string& path : paths) contents += *io::ReadSettingsFile(path);
  return contents;
}

TEST(Tls, EveryCrlInAFileIsEnforced) {
  TestAuthority first("first");
  TestAuthority second("second");
  std::vector<Options> clients = {first.Certify("bad"), second.Certify("bad"),
                                  second.Certify("good")};
  for (Options& client : clients) client.trusted_ca_file = first.file();
  Options server = first.Certify("server");
  server.trusted_ca_file = first.Write("cas", Concatenate({first.file(), second.file()}));
  server.crl_file = first.Write("crls", Concatenate({first.Revoke("bad"), second.Revoke("bad")}));
  EXPECT_THAT(Ends(clients[0], server).server->failure(), HasSubstr("revoked"));
  EXPECT_THAT(Ends(clients[1], server).server->failure(), HasSubstr("revoked"));
  EXPECT_EQ(Ends(clients[2], server).server_state, State::kOpen);
}

TEST(Tls, IntermediateCaIsATrustAnchorButItsSiblingIsNot) {
  const TestAuthority root("root");
  TestAuthority ours("ours", &root);
  TestAuthority sibling("sibling", &root);
  Options server = ours.Certify("server");
  EXPECT_EQ(Ends(ours.Certify("client"), server).server_state, State::kOpen);
  Options other = sibling.Certify("other");
  other.cert_file = sibling.Write("chain", Concatenate({other.cert_file, sibling.file()}));
  other.trusted_ca_file = ours.file();
  EXPECT_THAT(Ends(other, server).server->failure(), HasSubstr("issuer"));
  server.trusted_ca_file = root.file();
  EXPECT_EQ(Ends(other, server).server_state, State::kOpen);
}

TEST(Tls, RevokingACaLocksOutEverythingBelowIt) {
  TestAuthority root("root");
  TestAuthority upper("upper", &root);
  TestAuthority lower("lower", &upper);
  const Options client = lower.Certify("client");
  Options server = lower.Certify("server");
  server.trusted_ca_file =
      root.Write("cas", Concatenate({root.file(), upper.file(), lower.file()}));
  for (const std::string& crl : {root.Revoke("upper"), upper.Revoke("lower")}) {
    server.crl_file = crl;
    EXPECT_THAT(Ends(client, server).server->failure(), HasSubstr("revoked")) << crl;
  }
  root.Certify("unrelated");
  server.crl_file = root.Revoke("unrelated");
  EXPECT_EQ(Ends(client, server).server_state, State::kOpen);
}

// The handshake of a further connection makes the server reload its files.
TEST(Tls, AReloadedCrlEndsOnlyTheConnectionsThatItLists) {
  TestAuthority authority;
  const Options retired = authority.Certify("retired");
  Options server = authority.Certify("server");
  authority.Certify("unrelated");
  server.crl_file = authority.Write("crl", Concatenate({authority.Revoke("unrelated")}));
  const io::MakeStreamFilter make = *MakeFilters(server);
  const auto connect = [&](const Options& client) {
    return Ends((*MakeFilters(client))("localhost"), make(""));
  };
  const Ends reading = connect(retired);
  Ends writing = connect(retired);
  std::unique_ptr<io::StreamFilter> late = make("");
  const Ends kept = connect(authority.Certify("kept"));
  const std::string crl = Concatenate({server.crl_file, authority.Revoke("retired")});
  for (const std::string& broken : {std::string(), crl.substr(0, crl.size() - 50)}) {
    authority.Write("crl", broken);
    make("");
    EXPECT_FALSE(io::IsRevoked(reading.server.get()) || io::IsRevoked(kept.server.get()));
  }
  authority.Write("crl", crl);
  make("");
  std::string wire;
  std::string answer;
  EXPECT_FALSE(reading.server->Send("secret", wire));
  EXPECT_EQ(wire, "");
  ASSERT_TRUE(writing.client->Send("put", wire));
  EXPECT_EQ(writing.server->Receive(wire, writing.heard_by_server, answer), State::kFailed);
  EXPECT_EQ(writing.heard_by_server, "");
  EXPECT_THAT(writing.server->failure(), HasSubstr("revoked"));
  EXPECT_TRUE(kept.server->Send("secret", wire));
  EXPECT_EQ(Ends((*MakeFilters(retired))("localhost"), std::move(late)).server_state,
            State::kFailed)
      << "it was accepted before the reload";
}

TEST(Tls, AReloadedCrlEndsConnectionsBelowARevokedCaInBothDirections) {
  TestAuthority root("root");
  TestAuthority upper("upper", &root);
  TestAuthority lower("lower", &upper);
  Options node = lower.Certify("node");
  node.trusted_ca_file = root.Write("cas", Concatenate({root.file(), upper.file(), lower.file()}));
  root.Certify("unrelated");
  const std::string harmless = Concatenate({root.Revoke("unrelated")});
  for (const std::string& crl : {root.Revoke("upper"), upper.Revoke("lower")}) {
    node.crl_file = root.Write("crl", harmless);
    const io::MakeStreamFilter make = *MakeFilters(node);
    const Ends ends(make("localhost"), make(""));
    ASSERT_EQ(ends.server_state, State::kOpen);
    root.Write("crl", harmless + Concatenate({crl}));
    make("");
    EXPECT_TRUE(io::IsRevoked(ends.server.get()) && io::IsRevoked(ends.client.get())) << crl;
  }
}

TEST(Tls, HostNamesMatchAsInGo) {
  TestAuthority authority;
  const Options node = authority.Certify("node", 1, {"db.test", "*.etcd", "n*.part.test"});
  const std::pair<const char*, bool> cases[] = {
      {"db.test.", true},      {"DB.test", true},    {"a.etcd", true},
      {"a_1.etcd.", true},     {"etcd", false},      {"a.b.etcd", false},
      {"n1.part.test", false}, {"db.test..", false}, {"x.test", false},
      {"node", false},         {".", false}};
  for (const auto& [host, matches] : cases) {
    EXPECT_EQ(Ends(node, node, host).client_state == State::kOpen, matches) << host;
    Options server = node;
    server.allowed_hosts = {host};
    EXPECT_EQ(Ends(node, server, "db.test").server_state == State::kOpen, matches) << host;
  }
}

TEST(Tls, KeyOfAnotherAlgorithmIsRefusedAtStartAndAtReload) {
  TestAuthority authority;
  const Options client = authority.Certify("client");
  const Options server = authority.Certify("server");
  const io::MakeStreamFilter running = *MakeFilters(server);
  const KeyPtr key(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"));
  BIO* const file = BIO_new_file(server.key_file.c_str(), "w");
  PEM_write_bio_PrivateKey(file, key.get(), nullptr, nullptr, 0, nullptr, nullptr);
  BIO_free(file);
  EXPECT_THAT(MakeFilters(server).status().ToString(), HasSubstr("does not match"));
  EXPECT_EQ(Ends((*MakeFilters(client))("localhost"), running("")).server_state, State::kOpen);
}

TEST(Tls, OneIsMadeWhereNoneIsGiven) {
  Options options;
  options.self_signed_for = {"localhost", "::1"};
  Options client;
  client.check_servers = false;
  EXPECT_EQ(Ends(client, options).client_state, State::kOpen);
  client.check_servers = true;
  EXPECT_EQ(Ends(client, options).client_state, State::kFailed);
}

TEST(Tls, WhatCannotBeReadIsNamed) {
  TestAuthority authority;
  const Options good = authority.Certify("v1");
  const auto error = [](const Options& options) {
    return std::string(MessageOf(MakeFilters(options).status()));
  };
  Options bad = good;
  bad.cert_file = "/nowhere.pem";
  EXPECT_THAT(error(bad), HasSubstr("/nowhere.pem"));
  bad = good;
  bad.key_file = authority.Certify("other").key_file;
  EXPECT_THAT(error(bad), HasSubstr("other.key"));
  bad = good;
  bad.key_file.clear();
  EXPECT_THAT(error(bad), HasSubstr("give both files"));
  bad = good;
  bad.trusted_ca_file = good.key_file;
  EXPECT_THAT(error(bad), HasSubstr("v1.key"));
  bad = good;
  bad.cipher_suites = {"TLS_ROT13"};
  EXPECT_THAT(error(bad), HasSubstr("TLS_ROT13"));
  bad = good;
  bad.min_version = "SSL3";
  EXPECT_THAT(error(bad), HasSubstr("TLS1.2"));
  bad = good;
  bad.cipher_suites = {"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_AES_128_GCM_SHA256"};
  EXPECT_EQ(error(bad), "");
}

}  // namespace
}  // namespace coppice::tls
