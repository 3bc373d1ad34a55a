// A cluster of three nodes as `flotilla dev` starts it, on ports of its own, with data that goes when it ends.
import { spawn } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";

const root = new URL("../../", import.meta.url).pathname;
const httpBase = 32000;

export const address = node => `http://127.0.0.1:${httpBase + Number(node.slice(1))}`;

export async function startCluster() {
    const folder = mkdtempSync(`${tmpdir()}/flotilla-console-`);
    const flags = ["--data-dir", folder, "--http-base", httpBase, "--rpc-base", 32050, "--router-port", 32040];
    flags.push("--leaders", "spread"); // So any node that is killed leads a shard.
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
        dev.on("exit", code => reject(new Error(`flotilla dev ended with ${code}:\n${said}`)));
    });
    await ready;
    return {
        /** Ends a node as a power failure would. */
        kill: node => process.kill(pidOf(dev.pid, node), "SIGKILL"),
        stop: async () => {
            const ended = new Promise(resolve => dev.on("exit", resolve));
            dev.kill("SIGTERM");
            await ended;
            rmSync(folder, { recursive: true, force: true });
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
            // It ended meanwhile.
        }
    }

    throw new Error(`There is no process of ${node}.`);
}

export async function call(method, path, body, node = "n1") {
    const answer = await fetch(address(node) + path, { method, body: body && JSON.stringify(body) });
    if (!answer.ok) {
        throw new Error(`${method} ${path}: ${answer.status} ${await answer.text()}`);
    }

    return answer.json();
}
