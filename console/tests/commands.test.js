// The commands that the page shows: a shell reads what people have chosen as it was, and never as a flag or as syntax.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runnerImport } from "vite";

globalThis.location = new URL("http://127.0.0.1:8001/");
const file = fileURLToPath(new URL("../src/calls.ts", import.meta.url));
const { flotilla, quote } = (await runnerImport(file, { configFile: false, logLevel: "error" })).module;
const read = line =>
    execFileSync("bash", ["-c", `printf '%s\\0' ${line}`], {
        encoding: "utf8",
        env: { ...process.env, LC_ALL: "C.UTF-8" },
    });

test("A shell reads each word as it was, and a terminal carries out none", () => {
    for (const word of [
        "a/1",
        "",
        "=ls",
        "$(id)`id`;id|x&y>z *?!#~{a,b}",
        `it's \\ "q"`,
        "a\nb\t\x1b[201~\x9b'\\é\u202e",
    ]) {
        assert.equal(read(quote(word)), `${word}\0`);
        assert.doesNotMatch(quote(word), /[\p{Cc}\p{Cf}]/u);
    }
});

test("Keys and values come after two dashes", () =>
    assert.equal(
        flotilla("put --if-absent", "--endpoint=evil.example", "--x y"),
        "flotilla put --if-absent -- --endpoint=evil.example '--x y'",
    ));
