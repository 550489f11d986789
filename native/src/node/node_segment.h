// JavaScript bindings of mapped segments.
#pragma once

#include <memory>
#include <string>

#include "node/node_store.h"
#include "segment/mapped_segment.h"

namespace varve {

struct SegmentHandle : Handle {
  static constexpr Kind kKind = Kind::segment;
  SegmentHandle(SegmentRef opened, std::shared_ptr<Store> owner)
      : Handle(kKind), segment(std::move(opened)), mark(segment->mark()), path(segment->path()),
        store(std::move(owner)) {}
  ~SegmentHandle() override { close(); }
  void close() {
    if (segment) segment->close();
    segment = SegmentRef();
  }

  SegmentRef segment;  // empty once the segment is closed
  const MappedSegment::Mark mark;
  const std::string path;
  const std::shared_ptr<Store> store;
};

// The next argument, which must be a segment that is not closed.
SegmentHandle* open_segment_argument(Call& call);

}  // namespace varve
