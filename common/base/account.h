#pragma once

#include <algorithm>
#include <cstddef>
#include <functional>
#include <memory>
#include <utility>

#include "common/base/budget.h"

namespace coppice {

// Share counts what the clients of one loop hold, and says how much one of them may hold. It takes
// from the process's Budget in steps, so that steady traffic touches nothing that threads share.
//
// A client may hold an eighth of what is left of the budget, and `client_max` at most: the fuller
// the budget, the less for those who hold much, and there is always room for those who hold little
// (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches", 1998).
// Thread: the loop's.
class Share {
 public:
  // Everybody may hold so much, however little is left.
  static constexpr std::size_t kClientMin = 64U << 10;

  // `budget` outlives this; null: there is no limit but `client_max`.
  Share(Budget* budget, std::size_t client_max) : budget_(budget), most_(client_max) { Refresh(); }
  ~Share() {
    if (budget_ != nullptr) budget_->Return(taken_);
  }
  Share(const Share&) = delete;
  Share& operator=(const Share&) = delete;

  // Counts `now` bytes in the place of `before`.
  void Change(std::size_t before, std::size_t now) {
    used_ += now - before;  // modulo 2^64: right whichever is larger
    if (used_ > taken_ || taken_ - used_ > kSlack) Settle();
  }
  // Looks again at what other loops have left.
  void Refresh() {
    client_max_ =
        budget_ == nullptr ? most_ : std::min(most_, std::max(kClientMin, budget_->left() / kPart));
  }
  std::size_t client_max() const { return client_max_; }
  std::size_t used() const { return used_; }
  std::size_t spare() const { return taken_ - used_; }  // taken from the budget in advance
  Budget* budget() const { return budget_; }

 private:
  static constexpr std::size_t kStep = 64U << 10;
  static constexpr std::size_t kSlack = 4 * kStep;
  static constexpr std::size_t kPart = 8;

  void Settle() {
    const std::size_t target = (used_ / kStep + 2) * kStep;
    if (budget_ != nullptr) {
      if (target > taken_) budget_->Add(target - taken_);
      if (target < taken_) budget_->Return(taken_ - target);
    }
    taken_ = target;
    Refresh();
  }

  Budget* const budget_;
  const std::size_t most_;
  std::size_t client_max_ = 0;
  std::size_t used_ = 0;
  std::size_t taken_ = 0;
};

// Account counts what one client makes its loop hold, in bytes. Thread: the loop's.
class Account {
 public:
  explicit Account(std::shared_ptr<Share> share) : share_(std::move(share)) {}
  ~Account() { share_->Change(held_, 0); }
  Account(const Account&) = delete;
  Account& operator=(const Account&) = delete;

  void Change(std::size_t before, std::size_t now) {
    held_ += now - before;
    share_->Change(before, now);
    if (now < before && on_less_) on_less_();
  }
  // Called whenever the client holds less than before; null: nobody wants to know.
  void SetOnLess(std::function<void()> on_less) { on_less_ = std::move(on_less); }

  std::size_t held() const { return held_; }
  std::size_t max() const { return share_->client_max(); }
  Budget* budget() const { return share_->budget(); }

 private:
  const std::shared_ptr<Share> share_;
  std::size_t held_ = 0;
  std::function<void()> on_less_;
};

// Charge is a part of an account that its owner holds; it ends with its owner, which may outlive
// the client. Thread: the account's.
class Charge {
 public:
  Charge() = default;
  Charge(std::shared_ptr<Account> account, std::size_t bytes)
      : account_(std::move(account)), bytes_(bytes) {
    account_->Change(0, bytes_);
  }
  Charge(Charge&& other) noexcept = default;
  Charge& operator=(Charge&& other) noexcept {
    std::swap(account_, other.account_);
    std::swap(bytes_, other.bytes_);
    return *this;
  }
  ~Charge() {
    if (account_ != nullptr) account_->Change(bytes_, 0);
  }

  void Resize(std::size_t bytes) {
    if (account_ == nullptr || bytes == bytes_) return;
    account_->Change(std::exchange(bytes_, bytes), bytes);
  }
  std::size_t bytes() const { return bytes_; }
  const Account* account() const { return account_.get(); }  // null: nothing is counted
  Budget* budget() const { return account_ == nullptr ? nullptr : account_->budget(); }

 private:
  std::shared_ptr<Account> account_;
  std::size_t bytes_ = 0;
};

}  // namespace coppice
