"""Android's rules for an app. Android 10 is the tag android-10.0.0_r1; the newest is 15, of March 2025."""

from __future__ import annotations

from typing import Final

OLDEST, NEWEST = RELEASES = (10, 15)
SDK: Final = {10: 29, 15: 35}

# For arm64, as bionic's libc/tools/genseccomp.py computes it: libc/SYSCALLS.TXT, without SECCOMP_BLOCKLIST_*, with
# SECCOMP_ALLOWLIST_*, both for APP and COMMON. Every other call raises SIGSYS.
_ALLOWED_IN_10: Final = """
    accept4 bind brk capget capset chdir clock_getres clock_gettime clock_nanosleep clone close connect
    copy_file_range dup dup3 epoll_create1 epoll_ctl epoll_pwait eventfd2 execve execveat exit exit_group faccessat
    fadvise64 fallocate fchdir fchmod fchmodat fchown fchownat fcntl fdatasync fgetxattr flistxattr flock
    fremovexattr fsetxattr fstat fstatfs fsync ftruncate futex getcpu getcwd getdents64 getegid geteuid getgid
    getgroups getitimer getpeername getpgid getpid getppid getpriority getrandom getresgid getresuid getrlimit
    getrusage getsid getsockname getsockopt gettid gettimeofday getuid getxattr inotify_add_watch inotify_init1
    inotify_rm_watch io_cancel io_destroy io_getevents io_setup io_submit ioctl ioprio_get ioprio_set kill lgetxattr
    linkat listen listxattr llistxattr lremovexattr lseek lsetxattr madvise membarrier memfd_create mincore mkdirat
    mknodat mlock mlock2 mlockall mmap mprotect mremap msync munlock munlockall munmap nanosleep newfstatat openat
    perf_event_open personality pipe2 pivot_root ppoll prctl pread64 preadv preadv2 prlimit64 process_vm_readv
    process_vm_writev pselect6 ptrace pwrite64 pwritev pwritev2 quotactl read readahead readlinkat readv recvfrom
    recvmmsg recvmsg removexattr renameat renameat2 restart_syscall rt_sigaction rt_sigpending rt_sigprocmask
    rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_tgsigqueueinfo sched_get_priority_max
    sched_get_priority_min sched_getaffinity sched_getattr sched_getparam sched_getscheduler sched_rr_get_interval
    sched_setaffinity sched_setattr sched_setparam sched_setscheduler sched_yield seccomp sendfile sendmmsg sendmsg
    sendto set_tid_address setitimer setns setpgid setpriority setresuid setrlimit setsid setsockopt setxattr
    shutdown sigaltstack signalfd4 socket socketpair splice statfs symlinkat sync sync_file_range syncfs sysinfo tee
    tgkill timer_create timer_delete timer_getoverrun timer_gettime timer_settime timerfd_create timerfd_gettime
    timerfd_settime times tkill truncate umask uname unlinkat unshare utimensat vmsplice wait4 waitid write writev
"""
_ADDED_UNTIL_15: Final = """
    bpf clone3 close_range epoll_pwait2 mseal pidfd_getfd pidfd_open pidfd_send_signal process_madvise statx userfaultfd
"""
# Only x86-64 has these. Its glibc uses them where that of arm64 uses an allowed call.
_OF_X86: Final = """
    access alarm arch_prctl chmod chown creat dup2 epoll_create epoll_wait eventfd fork futimesat getdents getpgrp
    inotify_init lchown link lstat mkdir mknod open pause pipe poll readlink rename rmdir select signalfd stat symlink
    time unlink utime utimes vfork
"""

# Termux's glibc never makes these calls (termux-pacman/glibc-packages: gpkg/glibc/fakesyscall.json). It answers ENOSYS,
# or emulates the call, as Debian's glibc does after ENOSYS.
ABSENT_IN_GLIBC: Final = """
    clone3 close_range epoll_pwait2 faccessat2 fchmodat2 futex_waitv get_mempolicy get_robust_list io_uring_enter
    io_uring_register io_uring_setup kcmp landlock_create_ruleset mbind mq_open msgctl msgget msgrcv msgsnd
    name_to_handle_at open_by_handle_at pidfd_getfd pidfd_send_signal rseq semctl semget semop semtimedop
    set_mempolicy set_robust_list shmat shmctl shmdt shmget statx
"""
IGNORED_BY_GLIBC: Final = """
    setfsgid setfsuid setgid setregid setresgid setresuid setreuid setuid
"""  # return 0
_REPLACED_BY_GLIBC: Final = "accept"

# The SELinux policy: `neverallow all_untrusted_apps file_type:file link` in private/app_neverallows.te.
DENIED_CALLS: Final = ("link", "linkat")
# It denies the rest of /proc and /sys: that file, and the grants of domain.te and app.te.
READABLE: Final = (
    "/proc/cpuinfo",
    "/proc/meminfo",
    "/proc/mounts",
    "/proc/self",
    "/proc/thread-self",
    "/proc/sys/kernel/random",
    "/sys/devices/system/cpu",
    "/sys/kernel/mm/transparent_hugepage",
)


def allowed_calls(release: int) -> set[str]:
    added = _ADDED_UNTIL_15 if release == NEWEST else ""
    return set(f"{_ALLOWED_IN_10} {added} {_OF_X86} {_REPLACED_BY_GLIBC}".split())


def may_bind_netlink(release: int) -> bool:
    """private/net.te grants it in Android 10, and app_neverallows.te forbids it in the newest. getifaddrs(3) binds."""
    return release == OLDEST
