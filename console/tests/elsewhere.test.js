// A page that is not of the cluster, in the browser of somebody who reaches the cluster: it can neither write nor read.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import { address, call, startCluster } from "./cluster.js";

const port = 32070;
let cluster, browser, elsewhere;

before(async () => {
    cluster = await startCluster();
    await call("PUT", "/kv/secret", { value: "kept" });
    elsewhere = createServer((_, answer) =>
        answer.setHeader("Content-Type", "text/html").end("<title>Elsewhere</title>"),
    );
    await new Promise(resolve => elsewhere.listen(port, "127.0.0.1", resolve));
    browser = await chromium.launch({
        executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
        args: ["--host-resolver-rules=MAP *.example 127.0.0.1", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])],
    });
});

after(async () => {
    await browser?.close();
    elsewhere?.close();
    await cluster?.stop();
});

for (const origin of [`http://127.0.0.1:${port}`, `http://localhost:${port}`, `http://pages.example:${port}`]) {
    test(`A page of ${origin} can neither write nor read`, async () => {
        const page = await browser.newPage();
        await page.goto(origin);
        const seen = await page.evaluate(async node => {
            const attempt = (path, options) =>
                fetch(node + path, options).then(
                    answer => `${answer.type} ${answer.status}`,
                    () => "refused",
                );
            const picture = new Promise(done => {
                const image = new Image();
                image.onload = image.onerror = done;
                image.src = `${node}/put?key=stolen&val=by-picture`;
            });
            const tries = [
                await attempt("/kv/secret"),
                await attempt("/status"),
                await attempt("/console/events"),
                await attempt("/put?key=stolen&val=by-get"),
                await attempt("/kv/stolen", { method: "PUT", body: '{"value":"by-put"}' }),
            ];
            // These get no answer that a page may see, but browsers do send them.
            await attempt("/kv/stolen", { method: "POST", mode: "no-cors", body: '{"increment":1}' });
            await attempt("/removeshard?shardID=1", { mode: "no-cors" });
            await picture;
            return tries;
        }, address("n1"));
        assert.deepEqual(seen, Array(5).fill("refused"));
        await assert.rejects(call("GET", "/kv/stolen"), /404/);
        const { shards } = await call("GET", "/config");
        assert.deepEqual(
            shards.map(shard => shard.state),
            ["active", "active", "active"],
        );
        await page.close();
    });
}

test("A name that somebody lets point to a node leads to nothing", async () => {
    const page = await browser.newPage();
    for (const path of ["/", "/kv/secret", "/put?key=stolen&val=by-name"]) {
        const answer = await page.goto(`http://rebound.example:${new URL(address("n1")).port}${path}`);
        assert.equal(answer.status(), 403);
        assert.match(await answer.text(), /--allowed-hosts rebound\.example/);
    }

    await assert.rejects(call("GET", "/kv/stolen"), /404/);
    await page.close();
});
