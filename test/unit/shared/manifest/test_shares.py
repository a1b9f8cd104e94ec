"""NFS and SMB shares and directories, as Compose and Kubernetes files declare them."""

import json

import pytest

from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare
from cloudless.manifest import Source, parse
from cloudless.resources.volume.model import VolumeSpec


def compose(**options):
    service = {"image": "app:1", "volumes": ["media:/media"]}
    text = json.dumps({"name": "p", "services": {"app": service}, "volumes": {"media": {"driver_opts": options}}})
    return parse([Source("compose.yaml", text)])


def kubernetes(*documents):
    return parse([Source("k.yaml", "\n---\n".join(documents))])


def volumes(parsed):
    assert not parsed.problems
    return {
        each.metadata.name: each.spec
        for each in parsed.documents
        if isinstance(getattr(each, "spec", None), VolumeSpec)
    }


def claim(name="media", **spec):
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Ti"}}} | spec
    return json.dumps({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})


def persistent(name="pv", labels=None, **spec):
    metadata, spec = {"name": name, "labels": labels or {}}, {"accessModes": ["ReadWriteMany"]} | spec
    return json.dumps({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})


@pytest.mark.parametrize(
    ("kind", "device", "flags", "share"),
    [
        (
            "nfs",
            ":/srv/a/",
            "addr=10.0.0.2,rw,nolock,soft",
            VolumeShare("nfs", "10.0.0.2", "/srv/a", ("nolock", "soft")),
        ),
        ("nfs4", "nas:/", "ro,_netdev", VolumeShare("nfs", "nas", "/", ("vers=4",), read_only=True)),
        ("nfs", "[fd00::2]:/a", "nfsvers=4.1", VolumeShare("nfs", "fd00::2", "/a", ("nfsvers=4.1",))),
        ("cifs", "//nas/My Films", "guest,uid=1000", VolumeShare("smb", "nas", "/My Films", ("guest", "uid=1000"))),
        ("cifs", "\\\\nas\\a", "addr=10.0.0.2,user=me", VolumeShare("smb", "10.0.0.2", "/a", ("username=me",))),
    ],
)
def test_driver_options_become_a_share(kind, device, flags, share):
    parsed = compose(type=kind, device=device, o=flags)
    assert (volumes(parsed), parsed.warnings) == ({"p-media": VolumeSpec(share=share)}, ())


@pytest.mark.parametrize("login", ["username=me,password=hunter,,2", "pass=hunter,,2,user=me"])
def test_a_password_goes_into_a_secret(login):
    parsed = compose(type="cifs", device="//nas/a", o=f"{login},vers=3.0")
    share = volumes(parsed)["p-media"].share
    (secret,) = (each for each in parsed.documents if each.metadata.name == share.secret)
    assert (share.options, dict(secret.data)) == (("vers=3.0",), {"username": b"me", "password": b"hunter,2"})


@pytest.mark.parametrize(
    ("kind", "device", "flags", "said"),
    [
        ("cifs", "//nas/a", "username=me,password=a,hunter2", "double each comma"),
        ("cifs", "//me:hunter2@nas/a", "", "it has a login"),
        ("cifs", "//nas/a", "credentials=/root/.smb", "which go into a Secret"),
        ("nfs", ":/a", "addr=nas,password=hunter2", "not allowed"),
        ("nfs", ":/a", "addr=nas,sec=krb5", "sec has a value that is not allowed"),
        ("nfs", ":/a", "", "a host name or an IP address is required"),
    ],
)
def test_bad_driver_options_are_refused_without_quoting_a_password(kind, device, flags, said):
    parsed = compose(type=kind, device=device, o=flags)
    messages = str((parsed.problems, parsed.warnings))
    assert (said in str(parsed.problems), "hunter2" in messages) == (True, False)


HOSTNAME = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["nas"]}
SMB_CSI = {"driver": "smb.csi.k8s.io", "volumeHandle": "1", "nodeStageSecretRef": {"name": "login"}}


@pytest.mark.parametrize(
    ("source", "spec"),
    [
        (
            {"nfs": {"server": "nas", "path": "/a", "readOnly": True}, "mountOptions": ["hard", "nfsvers=4.1"]},
            VolumeSpec(share=VolumeShare("nfs", "nas", "/a", ("hard", "nfsvers=4.1"), read_only=True)),
        ),
        (
            {"csi": {"driver": "nfs.csi.k8s.io", "volumeAttributes": {"server": "nas", "share": "/a", "subDir": "b"}}},
            VolumeSpec(share=VolumeShare("nfs", "nas", "/a/b")),
        ),
        (
            {"csi": SMB_CSI | {"volumeAttributes": {"source": "//nas/a"}}, "mountOptions": ["dir_mode=0777"]},
            VolumeSpec(share=VolumeShare("smb", "nas", "/a", ("dir_mode=0777",), "login")),
        ),
        (
            {
                "local": {"path": "/mnt/a/"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [HOSTNAME]}]}},
            },
            VolumeSpec(node="nas", directory=VolumeDirectory("/mnt/a")),
        ),
        ({"hostPath": {"path": "/mnt/a"}}, VolumeSpec(directory=VolumeDirectory("/mnt/a"))),
    ],
)
def test_a_claim_gets_the_location_of_its_persistent_volume(source, spec):
    assert volumes(kubernetes(claim(), persistent(**source))) == {"media": spec}


def test_claims_bind_as_in_kubernetes():
    def export(name, **more):
        return persistent(name, nfs={"server": "nas", "path": f"/{name}"}, **more)

    parsed = kubernetes(
        *(export("named"), export("reserved", claimRef={"name": "c"}), export("slow", storageClassName="slow")),
        *(export("labelled", labels={"a": "b"}), export("free")),
        *(claim("e", selector={"matchLabels": {"a": "b"}}), claim("a"), claim("b", volumeName="named"), claim("c")),
        *(claim("d", storageClassName="slow"), claim("f")),
    )
    paths = {name: spec.share and spec.share.path for name, spec in volumes(parsed).items()}
    assert paths == {"a": "/free", "b": "/named", "c": "/reserved", "d": "/slow", "e": "/labelled", "f": None}


def test_the_nfs_volume_of_a_pod_becomes_a_share():
    container = {"name": "a", "image": "a:1", "volumeMounts": [{"name": "films", "mountPath": "/films"}]}
    spec = {"containers": [container], "volumes": [{"name": "films", "nfs": {"server": "nas", "path": "/a"}}]}
    parsed = kubernetes(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "tv"}, "spec": spec}))
    assert not parsed.problems
    assert parsed.manifests[0].spec.volumes[0].persistent.name == "tv-films"
    assert volumes(parsed) == {"tv-films": VolumeSpec(share=VolumeShare("nfs", "nas", "/a"))}
