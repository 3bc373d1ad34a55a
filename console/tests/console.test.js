// The page in a real browser, against a real cluster. One test leaves to the next what it has changed, as users would.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { gzipSync } from "node:zlib";
import {
    address,
    call,
    newPage,
    overflows,
    screens,
    show as showOn,
    startBrowser,
    startCluster,
    violations,
} from "./cluster.js";

const views = "overview ring shards metrics traffic cap timeline data queues locks chaos".split(" ");
const hostile = "<img src=x onerror=document.title='broken'>";
let cluster, browser, page;
const errors = [];
const foreign = [];

before(async () => {
    cluster = await startCluster("--slow-request", "1ms");
    browser = await startBrowser();
    page = await open("n1");
});

after(async () => {
    await browser?.close();
    await cluster?.stop();
});

async function open(node, options = {}) {
    const opened = await newPage(browser, { viewport: { width: 1440, height: 900 }, ...options });
    opened.on("pageerror", error => errors.push(error.message));
    // Browsers call each refusal an error, also one that the page expects: 412 says that a record has changed.
    opened.on("console", message => {
        if (message.type() === "error" && !message.text().includes("status of 412")) {
            errors.push(message.text());
        }
    });
    opened.on("request", request => {
        const { protocol, hostname } = new URL(request.url());
        if (protocol !== "data:" && hostname !== "127.0.0.1") {
            foreign.push(request.url());
        }
    });
    await opened.goto(address(node));
    await opened.getByText("Live from").waitFor();
    return opened;
}

const show = (view, on = page) => showOn(view, on);
const value = () => page.getByRole("textbox", { name: "Value", exact: true });
const row = (name, on = page) => on.locator("tr", { has: on.getByRole("rowheader", { name, exact: true }) });

test("The view of the shards counts transactions", async () => {
    await call("POST", "/batch", { atomic: true, commands: [..."abcdefgh"].map(key => ({ op: "delete", key })) });
    await show("shards");
    const table = page.getByRole("region", { name: "Table of transactions" });
    await table.locator("td:first-of-type", { hasText: /^1$/ }).waitFor(); // Another shard may still show one open part.
});

test("Traffic leads from a hot key to its client and its size, and shows their text as text", async () => {
    const key = `hot/${hostile}`;
    const body = JSON.stringify({ commands: Array(2000).fill({ op: "put", key, value: "v" }) });
    await (await fetch(`${address("n2")}/batch`, { method: "POST", body, headers: { "User-Agent": hostile } })).text();
    const table = name => page.getByRole("region", { name, exact: true });
    await show("traffic");
    await table("Hot keys").locator("tbody tr").first().getByRole("button", { name: key }).click();
    await table("Clients").locator("tbody tr:only-child", { hasText: hostile }).waitFor();
    await table("Slow requests").getByText("batch of 2000").waitFor();
    await page.getByLabel("Key prefix").fill("");
    await page.getByRole("button", { name: "Measure sizes" }).click();
    await table("Largest prefixes").getByRole("button", { name: "hot/" }).click();
    await page.getByText("These keys have no deeper prefixes.").waitFor();
    await table("Largest records").getByText(key).waitFor();
    assert.equal(await page.locator("main img").count(), 0);
    await call("DELETE", `/kv/${encodeURIComponent(key)}`);
});

test("The overview shows quotas with their use and refusals, and their prefixes as text", async () => {
    const prefix = encodeURIComponent(`{q}${hostile}`);
    await call("PUT", `/kv/${prefix}a`, { value: "x".repeat(100) });
    await call("PUT", "/config/quota", { prefix: `{q}${hostile}`, maxBytes: 100 });
    await show("overview");
    const row = page.getByRole("region", { name: "Table of quotas" }).locator("tbody tr", { hasText: hostile });
    await row.getByText(/1\d\d % in shard/).waitFor();
    const refused = await fetch(`${address("n2")}/kv/${prefix}b`, { method: "PUT", body: '{"value":"x"}' });
    assert.equal(refused.status, 429);
    await row.locator("td:nth-last-child(2)", { hasText: /^[1-9]/ }).waitFor();
    assert.deepEqual(await violations(page), []);
    assert.equal(await page.locator("main img").count(), 0);
    await call("DELETE", `/config/quota?prefix=${prefix}`);
    await call("DELETE", `/kv/${prefix}a`);
    await row.waitFor({ state: "detached" });
});

test("Each view shows what the cluster does now", async () => {
    await call("PUT", "/kv/hello", { value: "world" });
    await show("overview");
    await page.getByText("Healthy").first().waitFor();
    assert.equal(await page.locator("tbody tr").count(), 3);
    await show("ring");
    await page.getByLabel("Where does a key live?").fill("hello");
    await page
        .locator(".steps")
        .getByText(/^n[123]$/)
        .waitFor();
    await show("shards");
    await page.locator(".shards .leader").nth(2).waitFor();
    await show("metrics");
    await page.locator(".chart canvas").nth(5).waitFor();
    await page
        .getByRole("region", { name: "Table of memory accounts" })
        .getByText(/ of [\d.,]+\s[MG]iB$/)
        .nth(2)
        .waitFor();
    await show("cap");
    await page.getByText("Every shard is in mode raft").waitFor();
    await show("timeline");
    await page
        .getByText(/leads shard|leader/i)
        .first()
        .waitFor();
    await show("data");
    await page.getByRole("button", { name: "hello" }).waitFor();
});

test("The whole page is less than 150 KB to download", async t => {
    const paths = ["/", "/console/console.js", "/console/console.css"];
    const files = await Promise.all(paths.map(async path => (await fetch(address("n2") + path)).arrayBuffer()));
    const size = files.reduce((sum, file) => sum + gzipSync(file).length, 0);
    assert.ok(size < 150_000, `${size} bytes`);
    const paint = await page.evaluate(() => performance.getEntriesByName("first-contentful-paint")[0].startTime);
    t.diagnostic(`${size} bytes; first paint after ${Math.round(paint)} ms`);
});

test("A key and a value of markup stay text", async () => {
    await call("PUT", `/kv/${encodeURIComponent(hostile)}`, { value: hostile });
    await show("data");
    await page.getByRole("button", { name: "Read again" }).click();
    await page.getByRole("button", { name: hostile }).click();
    await page.getByRole("heading", { name: hostile }).waitFor();
    assert.equal(await value().inputValue(), hostile);
    assert.equal(await page.locator("img").count(), 0);
    assert.equal(await page.title(), "Data browser · Flotilla");
});

test("Who saves over a newer value sees both, and decides", async () => {
    await show("data");
    await page.getByRole("button", { name: "hello" }).click();
    await value().fill("mine");
    await call("PUT", "/kv/hello", { value: "theirs" });
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("someone else changed the record").waitFor();
    assert.equal(await page.locator(".conflict pre").textContent(), "theirs");
    assert.equal((await call("GET", "/kv/hello")).value, "theirs");
    await page.getByRole("button", { name: "Replace it with mine" }).click();
    await page.getByText("Saved as version").waitFor();
    assert.equal((await call("GET", "/kv/hello")).value, "mine");
});

test("A record's expiry is shown and stays on saving, also if the browser's clock is wrong", async () => {
    const expiry = async () => (await call("GET", "/kv?keys=session")).items[0].expiresAtMs;
    const other = await open("n1");
    await other.clock.setSystemTime(Date.now() - 86_400_000);
    await show("data", other);
    await other.getByLabel("Follow changes live").check();
    await other.getByText("Every change appears here").waitFor();
    await call("PUT", "/kv/session", { value: "old", ttlSeconds: 36_000 });
    const before = await expiry();
    await other.getByRole("button", { name: "session" }).click();
    await other.getByText("Expires: in 10 hours").waitFor();
    await other.getByRole("textbox", { name: "Value", exact: true }).fill("new");
    await other.getByRole("button", { name: "Save" }).click();
    await other.getByText("Saved as version").waitFor();
    assert.equal((await call("GET", "/kv/session")).value, "new");
    assert.equal(await expiry(), before);
    await other.getByRole("button", { name: "Read again" }).click();
    await row("session", other).getByText("in 10 hours").waitFor();
    await other.getByLabel("Remove the expiry").check();
    await other.getByRole("button", { name: "Save" }).click();
    await other.getByText("Expires: never").waitFor();
    assert.equal(await expiry(), undefined);
    await other.close();
});

test("Changes are followed live", async () => {
    await show("data");
    await page.getByLabel("Follow changes live").check();
    await page.getByText("Every change appears here").waitFor();
    await call("PUT", "/kv/live", { value: "first" });
    await page.getByRole("button", { name: "live", exact: true }).waitFor();
    await call("DELETE", "/kv/live");
    await page.getByRole("button", { name: "live", exact: true }).waitFor({ state: "detached" });
    await page.getByLabel("Follow changes live").uncheck();
});

test("A watch that can't begin yet says why, and begins once it can", async () => {
    await call("PUT", "/config/mode", { mode: "quorum", shards: "all" });
    await page.getByLabel("Follow changes live").check();
    await page.getByText("The shard's mode does not support this").waitFor();
    await call("PUT", "/config/mode", { mode: "raft", shards: "all" });
    await page.getByText("Every change appears here").waitFor();
    await page.getByText("The shard's mode does not support this").waitFor({ state: "detached" });
    await page.getByLabel("Follow changes live").uncheck();
});

test("JSON is indented without touching its numbers", async () => {
    await call("PUT", "/kv/json", { value: '{"id":12345678901234567890,"of":[]}' });
    await page.getByRole("button", { name: "Read again" }).click();
    await page.getByRole("button", { name: "json", exact: true }).click();
    await page.getByRole("button", { name: "JSON", exact: true }).click();
    assert.equal(await value().inputValue(), '{\n  "id": 12345678901234567890,\n  "of": []\n}');
});

test("A hash is shown with its type, and is not saved as a string", async () => {
    // The hash a=1 as a node stores it. A restore writes hashes like this.
    const valueBase64 = Buffer.from("fd5df80cb4733592a71e0bb917516757010101610131", "hex").toString("base64");
    await call("PUT", "/kv/json", { valueBase64 });
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("would turn this record into a string").waitFor();
    assert.ok(await page.getByRole("button", { name: "Replace it with mine" }).isDisabled());
    await page.getByRole("button", { name: "Take theirs" }).click();
    await row("json").getByText('hash {"a":"1"}').waitFor();
    assert.ok(await page.getByRole("button", { name: "Save" }).isDisabled());
    assert.equal((await call("GET", "/kv/json")).type, "hash");
});

test("A list is shown with its size, and its elements page by page", async () => {
    const items = Array.from({ length: 150 }, (_, i) => `job${i}`);
    await fetch(`${address("n1")}/redis`, { method: "POST", body: `RPUSH jobs ${items.join(" ")}\n` });
    await page.getByRole("button", { name: "Read again" }).click();
    await row("jobs").getByText("list 150 elements").waitFor();
    await page.getByRole("button", { name: "jobs", exact: true }).click();
    await page.getByText("100 of 150 elements shown").waitFor();
    await page.getByRole("button", { name: "More elements" }).click();
    await page.getByRole("row", { name: "149 job149" }).waitFor();
});

test("A mode switched on the page is the cluster's mode", async () => {
    await show("cap");
    await page.getByRole("radio", { name: /^sync/ }).check();
    await page.getByRole("button", { name: "Apply sync" }).click();
    await page.getByRole("button", { name: "Switch every shard to sync" }).click();
    await page.getByText("Every shard is in mode sync").waitFor();
    await page.keyboard.press("Escape");
    assert.deepEqual(new Set((await call("GET", "/config")).shards.map(shard => shard.mode)), new Set(["sync"]));
    await call("PUT", "/config/mode", { mode: "raft", shards: "all" });
});

test("A shard added on the page takes its place on the ring", async () => {
    await show("ring");
    const before = await page.locator(".band path").first().getAttribute("d");
    await page.getByRole("button", { name: "Preview adding a shard" }).click();
    await page.getByRole("button", { name: "Add shard 4" }).click();
    await page.locator("dialog").getByRole("button", { name: "Add shard 4" }).click();
    await page.keyboard.press("Escape");
    await row("4").getByText("active").waitFor();
    await page.waitForFunction(old => document.querySelector(".band path").getAttribute("d") !== old, before);
});

test("The overview shows the progress of a data transfer, and the time that is left", async () => {
    // This cluster has too little data for a transfer that lasts. So one is added to what the page hears.
    const opened = await newPage(browser);
    await opened.addInitScript(() => {
        const transfer = {
            to: "node n4",
            bytes: 100 << 20,
            bytesTotal: 700 << 20,
            bytesPerSecond: 2 << 20,
            secondsLeft: 300,
        };
        const parse = JSON.parse;
        JSON.parse = text => parse(text.replace('"transfers":[]', `"transfers":[${JSON.stringify(transfer)}]`));
    });
    await opened.goto(address("n1"));
    const line = opened.locator("li", {
        has: opened.getByRole("progressbar", { name: "Transfer from shard 1 to node n4" }),
    });
    assert.match(await line.textContent(), /100(\.0)?\sMiB of 700(\.0)?\sMiB, 2(\.0)?\sMiB\/s, 5 min left/);
    await opened.close();
});

test("In the chaos lab no increment is lost or counted twice while a node is killed", async () => {
    await show("chaos");
    await page.getByRole("button", { name: "4 clients" }).click();
    await page.getByText("The counts match").waitFor();
    await page.getByRole("button", { name: "Kill n2" }).click();
    await page.getByText("killed").waitFor();
    await page.getByRole("button", { name: "Restart n2" }).click();
    await page.getByRole("button", { name: "Kill n2" }).waitFor();
    await page.getByRole("button", { name: "Stop the clients" }).click();
    await page.locator(".lab .good").nth(2).waitFor();
    await page.getByText("The counts match").waitFor();
    // Read both at once: the last counts of the clients may still arrive.
    const [acknowledged, counted] = await page.locator(".counters .figure").allTextContents();
    assert.ok(Number(acknowledged.replaceAll(",", "")) > 0);
    assert.equal(counted, acknowledged);
    await show("overview");
    await page.getByText("Healthy").first().waitFor();
});

test("The overview shows the CPU load and the last backup", async () => {
    await show("overview");
    const tile = name => page.locator(".tile", { has: page.getByRole("heading", { name }) });
    await tile("CPU load")
        .getByText(/[1-9]\d*\s% on the busiest machine/)
        .waitFor();
    await tile("Last backup").getByText("None", { exact: true }).waitFor();
    await fetch(`${address("n2")}/backup?bytes=2048`, { method: "PUT" });
    await tile("Last backup")
        .getByText(/^\d+ min ago$/)
        .waitFor();
});

test("The view of queues shows dead jobs with their errors as text, and retries and purges them", async () => {
    const job = number => ({
        op: "put",
        key: `shop/queue/{emails}/dead/1700000000000-${String(number).padStart(24, "0")}-010`,
        value: JSON.stringify({ format: 1, enqueuedAtMs: 1, id: `job-${number}`, error: hostile, payload: [number] }),
    });
    await call("POST", "/batch", { commands: Array.from({ length: 250 }, (_, number) => job(number)) });
    const own = await open("n1", { bypassCSP: true });
    await show("queues", own);
    await own.getByText("No queue has jobs under this prefix").waitFor();
    await own.getByRole("button", { name: "shop/" }).click();
    await own.getByRole("button", { name: "emails" }).click();
    const first = own.getByRole("row").filter({ has: own.getByRole("rowheader", { name: "job-0", exact: true }) });
    await first.getByText(hostile).first().click();
    await first.getByText("[0]").waitFor();
    assert.deepEqual(await violations(own), []);

    const dialog = own.getByRole("dialog");
    const confirm = async (name, outcome) => {
        await dialog.getByRole("button", { name }).click();
        await dialog.getByText(outcome).waitFor();
        await dialog.getByRole("button", { name: "Close" }).click();
    };
    await first.getByRole("button", { name: "Purge" }).click();
    await confirm("Purge this job", "Done. Purged 1 job.");
    await own.getByRole("button", { name: "Retry all" }).click();
    await confirm("Retry all dead jobs", "Done. Retried 249 jobs.");
    await own.getByText("This queue has no dead jobs.").waitFor();
    await own.getByRole("cell", { name: "249", exact: true }).waitFor();
    assert.equal(await own.title(), "Queues · Flotilla");
    await own.close();
});

test("No view breaks WCAG 2.2 AA or is cut off, light on a laptop and dark on a phone", async () => {
    for (const options of screens) {
        const other = await open("n1", { ...options, bypassCSP: true });
        for (const view of [...views, "shards/1"]) {
            await show(view, other);
            await other.waitForTimeout(300);
            assert.deepEqual(await violations(other), [], `${view}, ${JSON.stringify(options)}`);
            assert.deepEqual(await overflows(other), [], `${view}, ${JSON.stringify(options)}`);
        }

        await other.close();
    }
});

test("Up to here nothing failed in the browser, and nothing left this machine", () => {
    assert.deepEqual(errors, []);
    assert.deepEqual(foreign, []);
});

test("A killed node turns up in overview, shards and timeline, and its first command is read-only", async () => {
    await show("timeline");
    cluster.kill("n3");
    await page.locator("tbody").getByText(/n3/).first().waitFor();
    await show("shards");
    await page.locator(".shards .gone").first().waitFor();
    await show("overview");
    await row("n3").getByText("does not answer").waitFor();
    const alarm = page.getByRole("list", { name: "Warnings" }).locator("li", { hasText: "n3 does not answer" });
    assert.deepEqual(await alarm.locator("code:visible").allTextContents(), [`curl '${address("n3")}/readyz?verbose'`]);
    await alarm.getByText("Last resort").click();
    await alarm.getByText("remove-node n3").waitFor();
});

test("When the node that served the page dies, the page goes on with another", async () => {
    await page.reload();
    await page.getByText("Live from node n1").waitFor();
    cluster.kill("n1");
    await page.getByText(/n1 stopped answering.*live from/).waitFor();
    await row("n1").getByText("does not answer").waitFor();
});
