#include "common/ui/report_json.h"

#include <fmt/format.h>

#include <cstdint>
#include <cstdlib>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"

namespace coppice::ui {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;
using nlohmann::json;

bool IsNodeId(const FieldDescriptor& field) {
  const auto& name = field.name();
  return name == "id" || name == "self" || name == "leader" || name == "parent" || name == "lost";
}

json NumberJson(const FieldDescriptor& field, std::uint64_t number) {
  if (!IsNodeId(field)) return number;
  return number == 0 ? json() : json(fmt::format("{:x}", number));
}

std::uint64_t NumberOf(const FieldDescriptor& field, const json& value) {
  if (!IsNodeId(field)) return value.get<std::uint64_t>();
  return std::strtoull(value.get<std::string>().c_str(), nullptr, 16);
}

json MessageJson(const Message& message);

json FieldJson(const Message& message, const FieldDescriptor& field) {
  const auto& access = *message.GetReflection();
  if (field.is_repeated()) {  // of messages or of uint64
    json list = json::array();
    for (int i = 0; i < access.FieldSize(message, &field); ++i) {
      list.push_back(field.message_type() != nullptr
                         ? MessageJson(access.GetRepeatedMessage(message, &field, i))
                         : NumberJson(field, access.GetRepeatedUInt64(message, &field, i)));
    }
    return list;
  }
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return MessageJson(access.GetMessage(message, &field));
    case FieldDescriptor::CPPTYPE_STRING:
      return access.GetString(message, &field);
    case FieldDescriptor::CPPTYPE_BOOL:
      return access.GetBool(message, &field);
    case FieldDescriptor::CPPTYPE_DOUBLE:
      return access.GetDouble(message, &field);
    case FieldDescriptor::CPPTYPE_INT32:
      return access.GetInt32(message, &field);
    case FieldDescriptor::CPPTYPE_INT64:
      return access.GetInt64(message, &field);
    case FieldDescriptor::CPPTYPE_UINT32:
      return access.GetUInt32(message, &field);
    case FieldDescriptor::CPPTYPE_ENUM: {
      const auto* value =
          field.enum_type()->FindValueByNumber(access.GetEnumValue(message, &field));
      return absl::AsciiStrToLower(value == nullptr ? "unknown" : std::string(value->name()));
    }
    default:
      return NumberJson(field, access.GetUInt64(message, &field));
  }
}

json MessageJson(const Message& message) {
  json object = json::object();
  const auto& type = *message.GetDescriptor();
  for (int i = 0; i < type.field_count(); ++i) {
    const FieldDescriptor& field = *type.field(i);
    if (field.json_name()[0] == '-') continue;
    if (!field.has_presence() || message.GetReflection()->HasField(message, &field)) {
      object[std::string(field.name())] = FieldJson(message, field);
    } else if (field.real_containing_oneof() != nullptr) {
      object[std::string(field.name())] = nullptr;
    }
  }
  return object;
}

void ReadMessage(const json& object, Message& out);

void ReadField(const json& value, const FieldDescriptor& field, Message& out) {
  const auto& access = *out.GetReflection();
  if (field.is_repeated()) {
    for (const json& each : value.get_ref<const json::array_t&>()) {
      field.message_type() != nullptr ? ReadMessage(each, *access.AddMessage(&out, &field))
                                      : access.AddUInt64(&out, &field, NumberOf(field, each));
    }
    return;
  }
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return ReadMessage(value, *access.MutableMessage(&out, &field));
    case FieldDescriptor::CPPTYPE_STRING:
      return access.SetString(&out, &field, value.get<std::string>());
    case FieldDescriptor::CPPTYPE_BOOL:
      return access.SetBool(&out, &field, value.get<bool>());
    case FieldDescriptor::CPPTYPE_DOUBLE:
      return access.SetDouble(&out, &field, value.get<double>());
    case FieldDescriptor::CPPTYPE_INT32:
      return access.SetInt32(&out, &field, value.get<std::int32_t>());
    case FieldDescriptor::CPPTYPE_INT64:
      return access.SetInt64(&out, &field, value.get<std::int64_t>());
    case FieldDescriptor::CPPTYPE_UINT32:
      return access.SetUInt32(&out, &field, value.get<std::uint32_t>());
    case FieldDescriptor::CPPTYPE_ENUM: {
      const std::string name = absl::AsciiStrToUpper(value.get<std::string>());
      if (const auto* known = field.enum_type()->FindValueByName(name))
        access.SetEnum(&out, &field, known);
      return;
    }
    default:
      return access.SetUInt64(&out, &field, NumberOf(field, value));
  }
}

// nlohmann::json throws if a value has the wrong type.
void ReadMessage(const json& object, Message& out) {
  for (const auto& [name, value] : object.get_ref<const json::object_t&>()) {
    const FieldDescriptor* const field = out.GetDescriptor()->FindFieldByName(name);
    if (field == nullptr || field->json_name()[0] == '-' || value.is_null()) continue;
    ReadField(value, *field, out);
  }
}

}  // namespace

std::string ReportJson(const ClusterReport& report) {
  return MessageJson(report).dump(-1, ' ', /*ensure_ascii=*/true, json::error_handler_t::replace);
}

std::optional<ClusterReport> ParseReport(std::string_view json) {
  ClusterReport report;
  try {
    ReadMessage(nlohmann::json::parse(json), report);
  } catch (const nlohmann::json::exception&) {
    return std::nullopt;
  }
  if (report.nodes().empty()) return std::nullopt;
  return report;
}

}  // namespace coppice::ui
