{
  "targets": [
    {
      "target_name": "varve",
      "sources": [
        "src/journal/direct_flush.cc",
        "src/journal/flush_policy.cc",
        "src/journal/journal.cc",
        "src/journal/journal_files.cc",
        "src/journal/journal_format.cc",
        "src/journal/journal_group.cc",
        "src/node/addon.cc",
        "src/node/node_call.cc",
        "src/node/node_checksum.cc",
        "src/node/node_emulation.cc",
        "src/node/node_journal.cc",
        "src/node/node_segment.cc",
        "src/node/node_socket.cc",
        "src/node/node_store.cc",
        "src/node/node_trace.cc",
        "src/node/node_wakeup.cc",
        "src/record/batch_scan.cc",
        "src/record/crc32c.cc",
        "src/record/decoders.cc",
        "src/record/record_walk.cc",
        "src/segment/mapped_segment.cc",
        "src/segment/open_files.cc",
        "src/segment/segment_context.cc",
        "src/segment/sigbus_guard.cc",
        "src/system/background.cc",
        "src/system/directory_lock.cc",
        "src/system/emulated_disk.cc",
        "src/system/failure.cc",
        "src/system/posix_file.cc",
        "src/system/trace.cc"
      ],
      "include_dirs": ["src", "../node_modules/node-addon-api", "../dist/include"],
      "defines": ["NAPI_DISABLE_CPP_EXCEPTIONS", "NODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS", "NAPI_VERSION=9"],
      "cflags_cc": ["-std=c++20", "-O2", "-fvisibility=hidden", "-fno-exceptions", "-fno-rtti"],
      "cflags_cc!": ["-std=gnu++17", "-std=gnu++20", "-O3"],
      "ldflags": ["-Wl,-z,nodelete"],
      "libraries": ["-pthread", "-ldl"]
    }
  ]
}
