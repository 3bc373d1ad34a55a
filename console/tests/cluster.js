// A browser, and a cluster of three nodes as `flotilla dev` starts it, with data that goes when it ends.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";

export const root = fileURLToPath(new URL("../../", import.meta.url));
const httpBase = 32000;

export const address = node => `http://127.0.0.1:${httpBase + Number(node.slice(1))}`;

export const startBrowser = () =>
    chromium.launch({
        executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
        args: ["--disable-gpu", "--host-resolver-rules=MAP *.example 127.0.0.1"],
    });

/** A page without animations, which take much CPU time. Its deadline only ends waits that never succeed. */
export async function newPage(browser, options = {}) {
    const page = await browser.newPage({ reducedMotion: "reduce", ...options });
    page.setDefaultTimeout(60_000);
    return page;
}

export const show = (view, page) => page.evaluate(to => void (location.hash = `#/${to}`), view);

/** What breaks WCAG 2.2 AA. The checker adds styles of its own, so the page needs the option `bypassCSP`. */
export async function violations(page) {
    if (await page.evaluate(() => !window.axe)) {
        await page.evaluate(readFileSync(`${root}console/node_modules/axe-core/axe.min.js`, "utf8"));
    }

    return page.evaluate(async () => {
        const found = await axe.run(document, { resultTypes: ["violations"] });
        return found.violations.map(v => `${v.id}: ${v.nodes.map(node => node.target).join(", ")}`);
    });
}

/** A laptop with the light theme, and a phone with the dark one. */
export const screens = [
    { colorScheme: "light", viewport: { width: 1366, height: 768 } },
    { colorScheme: "dark", viewport: { width: 390, height: 844 } },
];

/** The parts of a page that have to be scrolled sideways. */
export const overflows = page =>
    page
        .locator("html, .scroll, nav")
        .evaluateAll(boxes =>
            boxes.filter(box => box.scrollWidth > box.clientWidth).map(box => box.ariaLabel ?? box.tagName),
        );

export async function startCluster(...more) {
    const folder = mkdtempSync(`${tmpdir()}/flotilla-console-`);
    const flags = ["--data-dir", folder, "--http-base", httpBase, "--rpc-base", 32050, "--router-port", 32040];
    flags.push("--leaders", "spread"); // So any node that is killed leads a shard.
    flags.push("--resp-base", "off", ...more);
    const dev = spawn(`${root}flotilla`, ["dev", ...flags.map(String)], { stdio: ["ignore", "pipe", "pipe"] });
    let said = "";
    const ready = new Promise((resolve, reject) => {
        const read = text => {
            said += text;
            if (said.includes("Ctrl-C")) {
                resolve();
            }
        };
        dev.stdout.on("data", read);
        dev.stderr.on("data", read);
        dev.on("exit", code => reject(new Error(`flotilla dev exited with ${code}:\n${said}`)));
    });
    await ready;
    return {
        folder,
        /** Kills a node as a power failure would. */
        kill: node => process.kill(pidOf(dev.pid, node), "SIGKILL"),
        /** As Ctrl-C does. */
        stop: async () => {
            const ended = new Promise(resolve => dev.on("exit", resolve));
            dev.kill("SIGINT");
            const code = await ended;
            rmSync(folder, { recursive: true, force: true });
            assert.equal(code, 0, said);
        },
    };
}

/** The process of a node, among those that `flotilla dev` started. */
function pidOf(parent, node) {
    for (const pid of readdirSync("/proc").filter(name => /^\d+$/.test(name))) {
        try {
            const words = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
            const ppid = Number(
                readFileSync(`/proc/${pid}/stat`, "utf8")
                    .replace(/^.*\) \S /s, "")
                    .split(" ")[0],
            );
            if (ppid === parent && words[words.indexOf("--node-id") + 1] === node) {
                return Number(pid);
            }
        } catch {
            // The process has exited meanwhile.
        }
    }

    throw new Error(`There is no process of ${node}.`);
}

/** Writes records, given as an object of keys and values. */
export async function put(records, fields = {}) {
    const commands = Object.entries(records).map(([key, value]) => ({ op: "put", key, value, ...fields }));
    for (let first = 0; first < commands.length; first += 1000) {
        const { results } = await call("POST", "/batch", { commands: commands.slice(first, first + 1000) });
        assert.deepEqual(new Set(results.map(result => result.status)), new Set([200]));
    }
}

/** Runs a Redis command that builds a collection. */
export async function redis(command) {
    const answer = await fetch(`${address("n1")}/redis`, { method: "POST", body: `${command}\n` });
    const reply = await answer.text();
    assert.ok(answer.ok && !reply.includes("-ERR"), reply);
}

export async function call(method, path, body, node = "n1") {
    const answer = await fetch(address(node) + path, { method, body: body && JSON.stringify(body) });
    if (!answer.ok) {
        throw new Error(`${method} ${path}: ${answer.status} ${await answer.text()}`);
    }

    return answer.json();
}
