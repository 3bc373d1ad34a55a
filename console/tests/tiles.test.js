// The figures of the overview, when a node is missing or the machine is busy.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { address, newPage, startBrowser, startCluster } from "./cluster.js";

let browser;
let cluster;

before(async () => {
    [browser, cluster] = await Promise.all([startBrowser(), startCluster()]);
});

after(() => Promise.all([browser?.close(), cluster?.stop()]));

const tile = (page, name) => page.locator(".tile", { has: page.getByRole("heading", { name }) });

test("On a busy machine the load of the machine is marked, and not that of an idle node", async () => {
    const page = await newPage(browser);
    await page.addInitScript(() => {
        const parse = JSON.parse;
        JSON.parse = text => parse(text.replaceAll(/"load":\d+,"machineLoad":\d+/g, '"load":3,"machineLoad":95'));
    });
    await page.goto(address("n1"));
    await tile(page, "CPU load")
        .getByText(/^3\s%$/)
        .waitFor();
    const marked = await tile(page, "CPU load").locator(".warning").allTextContents();
    assert.deepEqual(marked, ["95\u00a0% on the busiest machine"]);
    await page.close();
});

test("The totals of memory and disk say when they lack a node", async () => {
    const page = await newPage(browser);
    await page.goto(address("n1"));
    await tile(page, "Disk").getByText("on all nodes").waitFor();
    cluster.kill("n3");
    for (const name of ["Memory", "Disk"]) {
        await tile(page, name).getByText("on 2 of 3 nodes").waitFor();
    }
});
