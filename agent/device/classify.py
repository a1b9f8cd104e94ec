"""Classifies the device as phone, laptop, desktop, server, gateway or vps. The first matching indicator decides."""

import re

from cloudless.agent.device import power
from cloudless.agent.device.system import System
from cloudless.core.model import DeviceClass

# SMBIOS 3.7, table 17 (System Enclosure or Chassis Types)
_CHASSIS = (
    dict.fromkeys((3, 4, 5, 6, 7, 13, 15, 16, 24, 35, 36), DeviceClass.DESKTOP)
    | dict.fromkeys((8, 9, 10, 12, 14, 30, 31, 32), DeviceClass.LAPTOP)
    | dict.fromkeys((17, 23, 25, 27, 28, 29), DeviceClass.SERVER)
    | dict.fromkeys((33, 34), DeviceClass.GATEWAY)
    | {11: DeviceClass.PHONE}
)
_VIRTUAL = (
    "qemu",
    "kvm",
    "vmware",
    "virtualbox",
    "innotek",
    "xen",
    "bochs",
    "parallels virtual",
    "virtual machine",
    "amazon ec2",
    "google compute engine",
    "openstack",
    "digitalocean",
    "hetzner",
    "scaleway",
    "linode",
    "vultr",
    "alibaba cloud",
    "oraclecloud",
    "firecracker",
)


# Hypervisors that people run on their own computers. Lima, UTM and Docker Desktop use Apple's or, on a Mac, QEMU.
_PERSONAL_HYPERVISORS = ("virtualbox", "innotek", "parallels", "apple virtualization", "crosvm", "chromiumos")
_VMWARE_ON_A_MAC = "vmware20,1"  # on arm64 that is Fusion; on x86 ESXi reports the same
_PERSONAL_GUEST_FILES = ("/run/WSL", "/proc/sys/fs/binfmt_misc/WSLInterop", "/mnt/lima-cidata", "/opt/orbstack-guest")
_PERSONAL_KERNELS = ("microsoft", "linuxkit", "orbstack")  # WSL, Docker Desktop, OrbStack
_APPLE_CPU = re.compile(r"^CPU implementer\s*: 0x61$|^(vendor_id|model name)\s*: VirtualApple", re.MULTILINE)


def _dmi(system: System) -> str:
    """Returns the DMI vendor, product and BIOS vendor names as one lower-case string."""
    names = ("sys_vendor", "product_name", "bios_vendor")
    return " ".join(system.read(f"/sys/class/dmi/id/{name}") for name in names).lower()


def is_personal_guest(system: System) -> bool:
    """Returns whether this is a virtual machine on someone's own computer, which sleeps with its host."""
    dmi, cpus = _dmi(system), system.read("/proc/cpuinfo")
    if any(word in dmi for word in _PERSONAL_HYPERVISORS) or (system.arch == "arm64" and _VMWARE_ON_A_MAC in dmi):
        return True
    if any(map(system.exists, _PERSONAL_GUEST_FILES)) or any(
        word in system.kernel.lower() for word in _PERSONAL_KERNELS
    ):
        return True
    return is_virtual(system) and _APPLE_CPU.search(cpus) is not None


def is_virtual(system: System) -> bool:
    """Returns whether DMI, the hypervisor files or the CPU's flags show a virtual machine."""
    if any(word in _dmi(system) for word in _VIRTUAL):
        return True
    if system.read("/sys/hypervisor/type") or "dummy-virt" in system.read("/proc/device-tree/compatible"):
        return True
    flags = next((line for line in system.read("/proc/cpuinfo").splitlines() if line.startswith("flags")), "")
    return "hypervisor" in flags.split()


def device_class(system: System) -> DeviceClass:
    if power.is_android(system):
        return DeviceClass.PHONE
    if power.batteries(system) or is_personal_guest(system):
        return DeviceClass.LAPTOP
    if is_virtual(system):
        return DeviceClass.VPS
    if system.arch.startswith("arm") and system.read("/proc/device-tree/model"):
        return DeviceClass.GATEWAY
    chassis = system.number("/sys/class/dmi/id/chassis_type")
    return _CHASSIS.get(chassis or 0, DeviceClass.SERVER)
