// A cluster with zones: the overview shows them, and the lab partitions one.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { address, newPage, show, startBrowser, startCluster, violations } from "./cluster.js";

let browser;
let cluster;

before(async () => {
    [browser, cluster] = await Promise.all([startBrowser(), startCluster("--zones", "3", "--nodes", "4")]);
});

after(() => Promise.all([browser?.close(), cluster?.stop()]));

test("the overview says which loss the shards survive, also while the lab has partitioned a zone", async () => {
    const page = await newPage(browser, { bypassCSP: true });
    await page.goto(address("n1"));
    const zones = page.getByRole("region", { name: "Zones" });
    await zones.getByText("The cluster can survive the loss of any zone.").waitFor();
    assert.deepEqual(await zones.getByRole("heading", { level: 3 }).allTextContents(), ["Zone a", "Zone b", "Zone c"]);
    assert.deepEqual(await violations(page), []);
    const [a, b] = await Promise.all([0, 1].map(index => zones.locator(".card").nth(index).boundingBox()));
    assert.ok(a.y === b.y && a.x + a.width < b.x, "The cards stand side by side, with a gap.");

    for (const [button, sentence] of [
        ["Partition zone b", "At least one shard cannot survive another node failure."],
        ["Reconnect zone b", "The cluster can survive the loss of any zone."],
    ]) {
        await show("chaos", page);
        await page.getByRole("button", { name: button }).click();
        await show("overview", page);
        await zones.getByText(sentence).waitFor();
    }
});
