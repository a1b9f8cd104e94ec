"""Combines the results of the other modules into a DeviceInfo."""

import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path

from cloudless.agent.device import capacity, classify, features, guest, host_report, iops, network, power
from cloudless.agent.device.system import System
from cloudless.agent.images.this_platform import platform_of_machine
from cloudless.agent.runtime.batch_shell import python_platform
from cloudless.aio.clock import Clock, SystemClock
from cloudless.batch.core.batch_names import PLATFORM_FEATURE, VERSIONS_FEATURE
from cloudless.build import version
from cloudless.config import AgentConfig
from cloudless.core.access import authority
from cloudless.core.batch import FREEZE_FEATURE
from cloudless.core.model import DeviceClass, DeviceInfo, Feature, RuntimeInfo
from cloudless.core.nodes import platforms
from cloudless.core.rules.security import DEDICATED_FEATURE
from cloudless.core.spec_schema import SPEC_SCHEMA
from cloudless.errors import InvalidArgument


def _versions() -> str:
    """Returns the versions that decide which packages and programs a batch can bring."""
    python = "Python {}.{}.{}".format(*sys.version_info)
    try:
        return ", ".join(filter(None, (python, os.confstr("CS_GNU_LIBC_VERSION"))))
    except AttributeError, ValueError, OSError:  # another C library
        return python


def gpus(system: System) -> int:
    """Counts DRM render nodes, or the vendor devices of NVIDIA, Qualcomm and ARM drivers that create none."""
    render = [name for name in system.names("/dev/dri") if name.startswith("renderD")]
    nvidia = [name for name in system.names("/dev") if re.fullmatch(r"nvidia\d+", name)]
    mobile = [name for name in system.names("/dev") if re.fullmatch(r"kgsl-3d\d+|mali\d+", name)]
    return max(len(render), len(nvidia), len(mobile))


def _power(system: System) -> power.Power:
    """Returns the power state from Termux if it answers, and otherwise from the system's files."""
    program = power.termux_program(system)
    return (power.ask_termux(program) if program else None) or power.read(system)


def class_of(config: AgentConfig, system: System) -> DeviceClass:
    """Returns the configured device class, or else a laptop for a guest, or else the detected one."""
    if not config.device_class:
        return DeviceClass.LAPTOP if config.host_report_file != Path() else classify.device_class(system)
    try:
        return DeviceClass(config.device_class)
    except ValueError:
        words = ", ".join(DeviceClass)
        raise InvalidArgument(
            f"device class {config.device_class!r} is not one of {words}",
            reason="BadSetting",
            remedy="set device_class",
        ) from None


def detect(
    config: AgentConfig,
    runtimes: Sequence[tuple[RuntimeInfo, tuple[Feature, ...]]] = (),
    *,
    system: System | None = None,
    clock: Clock | None = None,
) -> DeviceInfo:
    """Returns the device's current description. `runtimes` are the results of each runtime's `describe`.

    It blocks, so call it in a thread. The first call takes up to 0.4 s, later calls 0.15 s less; querying Android's
    battery takes up to 5 s. Raises InvalidArgument for an unknown device class.
    """
    system = system or System.here(config.power_supply_dir)
    clock = clock or SystemClock()
    has_host_reports = config.host_report_file != Path()
    power_source: str
    if has_host_reports:
        report = host_report.read(config.host_report_file)
        power_source, metered = (report.power, bool(report.metered)) if report else ("unknown", False)
    else:
        power_source = _power(system).source
        interface, is_cellular = network.uplink(system)
        metered = is_cellular is not False or network.is_metered_in_networkmanager(interface)
    return DeviceInfo(
        device_class=class_of(config, system),
        arch=system.arch,
        os="android" if power.is_android(system) else system.os,
        kernel=system.kernel,
        hostname=system.hostname,
        agent_version=version(),
        capacity=capacity.offered(system, config.owner, config.data_dir),
        iops_class=iops.iops_class(config.data_dir, now_ms=clock.now_ms()),
        gpus=gpus(system),
        power_source=power_source,
        metered=metered,
        runtimes=tuple(info for info, _ in runtimes),
        features=features.combined(
            (features.consent(allow_privileged=config.owner.allow_privileged),),
            (Feature(DEDICATED_FEATURE, True, "an admin's grant is enough for host access"),)
            if config.owner.dedicated
            else (),
            features.device_features(system),
            guest.shortcomings(system, has_host_reports=has_host_reports),
            (Feature(authority.FEATURE, available=True), Feature(FREEZE_FEATURE, available=True)),
            (Feature(PLATFORM_FEATURE, True, python_platform()), Feature(VERSIONS_FEATURE, True, _versions())),
            (Feature(platforms.FEATURE, True, str(platform_of_machine(system.machine))),),
            *(group for _, group in runtimes),
        ),
        addresses=network.addresses(system, bridge=config.runtime.bridge),
        spec_schema=SPEC_SCHEMA,
    )
