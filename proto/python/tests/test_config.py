"""Choosing the cluster and the key."""

from pathlib import Path
from unittest import mock

import ecs
from ecs._config import DEFAULT_ENDPOINT, Access, resolve
from fake import Case

CONTEXTS = """\ufeff# edited by hand
current: dev
contexts:
    dev:
        endpoints: ['http://a:1', "http://b:1"]  # two
        key: dev
        secret: 'it''s: #1'
        ca_cert: C:\\my files\\ca.crt
    "2024":
        endpoints:
        - https://prod:1/
        credentials: {credentials}
    short: {{endpoints: [c:1], key: k, secret: "\\u00e4\\t"}}
"""

DEV = Access(["http://a:1", "http://b:1"], "dev", "it's: #1", "C:\\my files\\ca.crt")
PROD = Access(["https://prod:1"], "prod", "s:1")
KEY = {"ECS_KEY": "k", "ECS_SECRET": "s"}


class Precedence(Case):
    def setUp(self):
        super().setUp()
        (self.dir / "prod.key").write_text("prod:s:1\n")
        (self.dir / "ecs").mkdir()
        self.file = self.dir / "ecs/contexts.yaml"
        self.file.write_bytes(CONTEXTS.format(credentials=self.dir / "prod.key").replace("\n", "\r\n").encode())

    def resolve(self, variables, **arguments):
        return resolve({"XDG_CONFIG_HOME": str(self.dir), **variables}, **arguments)

    def test_it_is_that_of_ecsctl(self):
        for variables, arguments, want in [
            ({}, {}, DEV),
            ({"ECS_CONTEXT": "2024"}, {}, PROD),
            ({}, {"context": "short"}, Access(["http://c:1"], "k", "\xe4\t")),
            ({**KEY, "ECS_ENDPOINT": "x:1", "ECS_CA_CERT": "x"}, {"context": "2024"}, PROD),
            ({"ECS_ENDPOINT": "a:1, b:1"}, {}, DEV),
            ({"ECS_ENDPOINT": "HTTP://B:1/"}, {}, Access(["HTTP://B:1"], DEV.key, DEV.secret, DEV.ca_cert)),
            ({"ECS_ENDPOINT": "https://prod:1", "ECS_CONTEXT": "2024"}, {}, PROD),
            (KEY, {}, Access(DEV.endpoints, "k", "s", DEV.ca_cert)),
            ({}, {"key": "k", "secret": "s"}, Access(DEV.endpoints, "k", "s", DEV.ca_cert)),
            ({**KEY, "XDG_CONFIG_HOME": str(self.dir / "none")}, {}, Access([DEFAULT_ENDPOINT], "k", "s")),
            ({**KEY, "ECS_CONTEXT": "2024"}, {}, Access(PROD.endpoints, "k", "s")),
            ({**KEY, "ECS_ENDPOINT": "http://u:p@x:1", "ECS_CA_CERT": "c"}, {}, Access(["http://x:1"], "k", "s", "c")),
            ({**KEY, "ECS_ENDPOINT": "x:1"}, {"endpoint": ["y:1"], "secret": "t"}, Access(["http://y:1"], "k", "t")),
        ]:
            with self.subTest(variables=variables, arguments=arguments):
                self.assertEqual(self.resolve(variables, **arguments), want)

    def test_the_secret_of_a_context_goes_to_no_other_cluster(self):
        for endpoint in "http://other:1", "a:1,other:1", "https://a:1", "a", "a:1/path":
            with self.assertRaisesRegex(ecs.ConfigError, "dev was ignored, because it is for http://a:1,http://b:1"):
                self.resolve({"ECS_ENDPOINT": endpoint})

    def test_the_context_that_may_be_meant_is_named(self):
        for endpoint, meant in ("https://prod:1", "2024"), ("prod", "2024"), ("https://a:1", "dev"), ("x", "dev"):
            with self.assertRaisesRegex(ecs.ConfigError, f"pass context='{meant}'"):
                self.resolve({"ECS_ENDPOINT": endpoint})
        self.file.write_text("contexts:\n  local: {endpoints: ['127.0.0.1:1'], key: k, secret: s}\n  broken: 3\n")
        with self.assertRaisesRegex(ecs.ConfigError, "localhost:1: the context local is for http://127.0.0.1:1"):
            self.resolve({"ECS_ENDPOINT": "localhost:1"})
        with self.assertRaisesRegex(ecs.ConfigError, "secret are required"):
            self.resolve({"ECS_ENDPOINT": "x"})

    def test_contexts_that_belong_to_root_have_a_remedy(self):
        with mock.patch.object(Path, "read_bytes", side_effect=PermissionError(13, "Permission denied")):
            with self.assertRaisesRegex(ecs.ConfigError, "sudo chown -R"):
                self.resolve({})

    def test_a_file_of_credentials_is_read_as_editors_save_it(self):
        for encoding in "utf-8-sig", "utf-16":
            (self.dir / "prod.key").write_bytes("\r\nprod: s:1 \r\n".encode(encoding))
            self.assertEqual(self.resolve({}, context="2024"), PROD)
        for text in "", "hunter2", "prod:hunter2\nother:key":
            (self.dir / "prod.key").write_text(text)
            with self.assertRaisesRegex(ecs.ConfigError, "prod.key must contain one line") as raised:
                self.resolve({}, context="2024")
            self.assertNotIn("hunter2", str(raised.exception))

    def test_mistakes_are_named(self):
        with self.assertRaisesRegex(ecs.ConfigError, "no context nope"):
            self.resolve({"ECS_CONTEXT": "nope"})
        for endpoint in "ftp://x", "http://", "http://x:port", "http://a..b":
            with self.assertRaisesRegex(ecs.ConfigError, "endpoint 1"):
                self.resolve(KEY, endpoint=endpoint)

    def test_a_typing_error_is_named(self):
        for context, message in {
            "endpoint: [a:1], key: k, secret: s": "'endpoint'; did you mean 'endpoints'",
            "url: a:1, key: k, secret: s": "no 'endpoints', but the unknown setting 'url'",
            "endpoints: [a:1], key: k, Secret: s": "'Secret'",
            "endpoints: [a:1], key: k, secret: s, ca-cert: c": "'ca-cert'",
            "endpoints: {a: 1}, key: k, secret: s": "'endpoints' .* must consist of text",
        }.items():
            self.file.write_text(f"current: dev\ncontexts:\n  dev: {{{context}}}\n")
            self.assertRaisesRegex(ecs.ConfigError, message, self.resolve, {})
            self.assertEqual(self.resolve(KEY, endpoint="b:1").endpoints, ["http://b:1"])
        self.file.write_text("curent: dev\n")
        with self.assertWarnsRegex(UserWarning, "'curent'"), self.assertRaises(ecs.ConfigError):
            self.resolve({})

    def test_a_setting_of_a_newer_ecsctl_does_no_harm(self):
        self.file.write_text("current: dev\ncontexts:\n  dev: {endpoints: [a:1], key: k, secret: s, colour: red}\n")
        self.assertEqual(self.resolve({}), Access(["http://a:1"], "k", "s"))

    def test_a_damaged_file_is_not_quoted(self):
        for line in "secret: 'hunter2", "hunter2", "secret: [hunter2", "  secret: hunter2":
            self.file.write_text(f"current: dev\n{line}\n")
            with self.assertRaisesRegex(ecs.ConfigError, "line 2") as raised:
                self.resolve({})
            self.assertNotIn("hunter2", str(raised.exception))
