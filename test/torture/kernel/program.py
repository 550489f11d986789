# Runs a short random program of file operations in the current directory, in the manner of CrashMonkey (Mohan et al., OSDI 2018).
# The seed fixes it. An operation that makes no sense at its turn fails, and is skipped.
import ctypes, mmap, os, random, sys

random.seed(int(sys.argv[1]))
pick = random.choice
libc = ctypes.CDLL(None)
long = ctypes.c_long

def name(): return pick(['a', 'a', 'a', 'b', 'b', 'd/c', 'new'])
def position(): return pick([0, 100, 4096, 6000, 8192, 13000])
def data(): return bytes([random.randrange(1, 256)]) * pick([10, 3000, 4096, 9000])
def file(flags=0): return os.open(name(), os.O_RDWR | os.O_CREAT | flags, 0o666)
def directory(): return os.open(pick(['.', 'd']), os.O_RDONLY)

def replace():
    os.write(os.open('next', os.O_WRONLY | os.O_CREAT, 0o640), data())
    os.rename('next', name())

def link_unnamed():
    fd = os.open('.', os.O_TMPFILE | os.O_WRONLY, 0o600)
    os.write(fd, data())
    os.link(f'/proc/self/fd/{fd}', 'new', src_dir_fd=fd, follow_symlinks=True)

def msync():
    fd = file()
    size = long(os.fstat(fd).st_size)
    libc.mmap.restype = long
    if size: libc.msync(long(libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED, fd, long(0))), size, MS_SYNC)

MS_SYNC, KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE, EXCHANGE, WRITE_AND_WAIT, CWD = 4, 1, 3, 16, 2, 7, -100
CHANGES = 3 * [
    lambda: os.write(file(os.O_APPEND), data()),
    lambda: os.pwrite(file(), data(), position()),
] + [
    lambda: os.write(file(os.O_TRUNC), data()),
    lambda: os.truncate(name(), position()),
    lambda: libc.fallocate(file(), pick([0, KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE]), long(position()), long(5000)),
    lambda: os.rename(name(), name()),
    lambda: libc.renameat2(CWD, name().encode(), CWD, name().encode(), EXCHANGE),
    lambda: os.link(name(), 'new'),
    lambda: os.symlink('a', 'new'),
    lambda: os.unlink(name()),
    lambda: os.mkdir('d/e', 0o750),
    lambda: os.chmod(name(), pick([0o600, 0o755])),
    lambda: os.spawnlp(os.P_WAIT, 'cp', 'cp', pick([__file__, name()]), name()),
    replace,
    link_unnamed,
]
SYNCS = 2 * [
    lambda: os.fsync(file()),
    lambda: os.fdatasync(file()),
    lambda: pick([os.fsync, os.fdatasync])(directory()),
    lambda: os.pwrite(file(pick([os.O_DSYNC, os.O_SYNC])), data(), position()),
    # It promises nothing, and stands for the kernel's own writeback.
    lambda: libc.sync_file_range(file(), long(pick([0, position()])), long(pick([0, 4096])), WRITE_AND_WAIT),
] + [
    lambda: os.pwritev(file(), [data()], position(), pick([os.RWF_DSYNC, os.RWF_SYNC])),
    lambda: libc.syncfs(directory()),
    msync,
]

for choices in [CHANGES] + [pick([CHANGES, CHANGES, SYNCS]) for _ in range(random.randrange(1, 5))] + [SYNCS, CHANGES + SYNCS]:
    try: pick(choices)()
    except OSError: pass
