{
  "targets": [
    {
      "target_name": "varve",
      "sources": [
        "native/src/journal/direct_flush.cc",
        "native/src/journal/flush_policy.cc",
        "native/src/journal/journal.cc",
        "native/src/journal/journal_files.cc",
        "native/src/journal/journal_format.cc",
        "native/src/journal/journal_group.cc",
        "native/src/node/addon.cc",
        "native/src/node/node_call.cc",
        "native/src/node/node_checksum.cc",
        "native/src/node/node_emulation.cc",
        "native/src/node/node_journal.cc",
        "native/src/node/node_segment.cc",
        "native/src/node/node_socket.cc",
        "native/src/node/node_store.cc",
        "native/src/node/node_trace.cc",
        "native/src/node/node_wakeup.cc",
        "native/src/record/batch_scan.cc",
        "native/src/record/crc32c.cc",
        "native/src/record/decoders.cc",
        "native/src/record/record_walk.cc",
        "native/src/segment/mapped_segment.cc",
        "native/src/segment/open_files.cc",
        "native/src/segment/segment_context.cc",
        "native/src/segment/sigbus_guard.cc",
        "native/src/system/background.cc",
        "native/src/system/directory_lock.cc",
        "native/src/system/emulated_disk.cc",
        "native/src/system/failure.cc",
        "native/src/system/posix_file.cc",
        "native/src/system/trace.cc"
      ],
      "include_dirs": ["native/src", "node_modules/node-addon-api", "dist/include"],
      "defines": ["NAPI_DISABLE_CPP_EXCEPTIONS", "NODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS", "NAPI_VERSION=9"],
      "cflags_cc": ["-std=c++20", "-O2", "-fvisibility=hidden", "-fno-exceptions", "-fno-rtti"],
      "cflags_cc!": ["-std=gnu++17", "-std=gnu++20", "-O3"],
      "ldflags": ["-Wl,-z,nodelete"],
      "libraries": ["-pthread", "-ldl"]
    }
  ]
}
