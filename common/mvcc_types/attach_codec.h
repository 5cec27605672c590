#pragma once

#include <string>
#include <string_view>

#include "common/mvcc_types/ops.h"

// The encodings of what an attached cluster logs and stores (docs/internals/formats.md). Decoders
// return false for anything that this release does not understand completely. Thread: any.
namespace coppice::mvcc {

std::string EncodeAttachment(const Attachment& attachment);
bool DecodeAttachment(std::string_view bytes, Attachment& out);

std::string EncodeMirror(const MirrorOp& op);
bool DecodeMirror(std::string_view bytes, MirrorOp& out);

std::string EncodeAttach(const AttachOp& op);
bool DecodeAttach(std::string_view bytes, AttachOp& out);

}  // namespace coppice::mvcc
