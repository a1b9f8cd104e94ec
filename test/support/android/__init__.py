"""A test host with the rules that Android has for a program in Termux.

    with android_phone(fabric, release=10) as phone:    # a ready node, installed from the join line
        phone.agent("owner", "pause")
    with android(release=15) as phone:                  # only the device
        phone.set_property("persist.sys.timezone", "Asia/Tokyo")
        phone.python("import time; print(time.tzname)")

`rules` lists the rules with their sources, `enter` enforces them, and `termux` has the programs. It needs root.

Not enforced: SIGSYS for a raw system call that Termux's glibc answers itself (it gets ENOSYS here), the denial of
RTM_GETLINK and of /proc/self/net, Wi-Fi's multicast filter, and the limit on child processes. The programs are
Debian's, so /usr has libraries and Python. So is proot, unless TERMUX_PROOT names a build of Termux's.
"""
