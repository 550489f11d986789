//! `write` makes a batch fail in the middle of its journal entry, and then syncs another write. `read` looks for that write.
use fjall::{Database, KeyspaceCreateOptions, PersistMode};

fn limit_files(bytes: libc::rlim_t) {
    let limit = libc::rlimit { rlim_cur: bytes, rlim_max: libc::RLIM_INFINITY };
    unsafe {
        libc::signal(libc::SIGXFSZ, libc::SIG_IGN);
        assert_eq!(libc::setrlimit(libc::RLIMIT_FSIZE, &limit), 0);
    }
}

fn main() -> fjall::Result<()> {
    let db = Database::builder("data").open()?;
    let items = db.keyspace("items", KeyspaceCreateOptions::default)?;
    if std::env::args().nth(1).as_deref() == Some("read") {
        println!("the later write is {}", if items.get("later")?.is_some() { "there" } else { "lost" });
        return Ok(());
    }
    // The value must not compress, so that it does not fit into the journal's buffer.
    let value: String = (0..10_000).map(|_| fastrand::alphanumeric()).collect();
    let mut batch = db.batch();
    batch.insert(&items, "large", value);
    limit_files(4096);
    let is_committed = batch.commit().is_ok();
    limit_files(libc::RLIM_INFINITY);
    let is_synced = items.insert("later", "value").and_then(|()| db.persist(PersistMode::SyncAll)).is_ok();
    println!(
        "the batch {}; the later write is {}",
        if is_committed { "succeeds" } else { "fails" },
        if is_synced { "acknowledged" } else { "refused" },
    );
    Ok(())
}
