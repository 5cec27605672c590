#include <fmt/format.h>

#include <iostream>

#include "client/ctl/command.h"
#include "client/ctl/input_text.h"
#include "client/ctl/requests.h"

namespace coppice::ctl {
namespace {

// The lines up to an empty one, without surrounding spaces. A file that ends before is an error, as
// in etcdctl: a transaction cut short must not run.
Outcome ReadBlock(std::istream& in, const std::function<Outcome(const std::string&)>& each) {
  std::string line;
  while (std::getline(in, line) && !in.eof()) {
    if (Outcome failed = DropBom(line)) return failed;
    const std::size_t first = line.find_first_not_of(" \t\r");
    if (first == std::string::npos) return {};
    line = line.substr(first, line.find_last_not_of(" \t\r") - first + 1);
    if (Outcome failed = each(line)) return failed;
  }
  if (line.find('\r') < line.rfind('\r')) {
    return Failure{kExitInvalidInput, "EOF: lines must end with LF or CR LF, not with CR alone"};
  }
  return Failure{kExitInvalidInput,
                 "EOF: a transaction is three blocks, each ended by an empty line"};
}

class TxnCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("interactive", &interactive_, "prompt for each block", 'i');
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (!arguments.empty()) return BadArgs("txn command does not accept argument");
    etcdserverpb::TxnRequest request;
    if (Outcome failed = Read(request, context.options.consistency)) return failed;
    etcdserverpb::TxnResponse reply;
    if (Outcome failed = context.session.Send(&client::Client::Txn, request, reply)) return failed;
    return context.printer.Txn(reply);
  }

 private:
  void Prompt(const char* text) const {
    if (interactive_) std::cout << text << std::endl;
  }

  Outcome Read(etcdserverpb::TxnRequest& request, std::string& consistency) const {
    Prompt("compares:");
    if (Outcome failed = ReadBlock(std::cin, [&](const std::string& line) {
          return ParseCompare(line, *request.add_compare());
        })) {
      return failed;
    }
    Prompt("success requests (get, put, del):");
    if (Outcome failed = ReadBlock(std::cin, [&](const std::string& line) {
          return ParseOp(line, *request.add_success(), &consistency);
        })) {
      return failed;
    }
    Prompt("failure requests (get, put, del):");
    return ReadBlock(std::cin, [&](const std::string& line) {
      return ParseOp(line, *request.add_failure(), &consistency);
    });
  }

  bool interactive_ = false;
};

}  // namespace

void AddTxnCommand(Commands& out) {
  AddCommand<TxnCommand>(
      out,
      {"txn", "(from stdin: compares, success and failure requests, each ended by an empty line)",
       "Processes all the requests in one transaction"});
}

}  // namespace coppice::ctl
