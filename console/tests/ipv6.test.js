// The page of a cluster with IPv6 addresses goes on with another node when its own dies.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { networkInterfaces, tmpdir } from "node:os";
import { after, before, test } from "node:test";
import { newPage, root, startBrowser } from "./cluster.js";

const ids = [1, 2];
const http = id => `[::1]:${32080 + id}`;
const rpc = id => `[::1]:${32090 + id}`;
const folder = mkdtempSync(`${tmpdir()}/flotilla-console-`);
const hasIpv6 = networkInterfaces().lo.some(one => one.address === "::1");
const skip = !hasIpv6 && "needs IPv6 on loopback: sysctl net.ipv6.conf.lo.disable_ipv6=0";
let nodes = [];
let browser;

before(async () => {
    if (skip) {
        return;
    }

    const cluster = ids.map(id => `n${id}=${rpc(id)}`).join();
    const flags = id => [
        "--http",
        http(id),
        "--rpc",
        rpc(id),
        "--data-dir",
        `${folder}/${id}`,
        "--initial-cluster",
        cluster,
    ];
    nodes = ids.map(id => spawn(`${root}flotilla`, ["node", "--node-id", `n${id}`, ...flags(id)], { stdio: "ignore" }));
    for (const id of ids) {
        while (!(await fetch(`http://${http(id)}/readyz`).catch(() => null))?.ok) {
            await new Promise(resolve => setTimeout(resolve, 100));
        }
    }

    browser = await startBrowser();
});

after(async () => {
    await browser?.close();
    const running = nodes.filter(node => node.kill("SIGKILL"));
    await Promise.all(running.map(node => once(node, "exit")));
    rmSync(folder, { recursive: true, force: true });
});

test("The page survives its node", { skip }, async () => {
    const page = await newPage(browser);
    await page.goto(`http://${http(1)}/`);
    await page.getByText("Live from node n1").waitFor();
    nodes[0].kill("SIGKILL");
    await page.getByText(/live from node n2/i).waitFor();
});
