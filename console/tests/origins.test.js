// Pages of other origins, in the browser of somebody who can reach the cluster.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { address, call, newPage, put, startBrowser, startCluster } from "./cluster.js";

let cluster, browser;
const elsewhere = createServer((_, answer) => answer.setHeader("Content-Type", "text/html").end("<title>Else</title>"));

before(async () => {
    [browser, cluster] = await Promise.all([startBrowser(), startCluster()]);
    await put({ hello: "world" });
    await new Promise(resolve => elsewhere.listen(0, "127.0.0.1", resolve));
});

after(async () => {
    elsewhere.close();
    await Promise.all([browser?.close(), cluster?.stop()]);
});

for (const host of ["127.0.0.1", "localhost", "pages.example"]) {
    test(`A page of another port of ${host} can neither write nor read`, async () => {
        const page = await newPage(browser);
        await page.goto(`http://${host}:${elsewhere.address().port}`);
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
                await attempt("/kv/hello"),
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
        assert.equal(shards.find(shard => shard.id === 1).state, "active");
        await page.close();
    });
}

test("A name that somebody lets point to a node leads to nothing", async () => {
    const page = await newPage(browser);
    for (const path of ["/", "/kv/hello", "/put?key=stolen&val=by-name"]) {
        const answer = await page.goto(`http://rebound.example:${new URL(address("n1")).port}${path}`);
        assert.equal(answer.status(), 403);
        assert.match(await answer.text(), /--allowed-hosts rebound\.example/);
    }

    await assert.rejects(call("GET", "/kv/stolen"), /404/);
    await page.close();
});
