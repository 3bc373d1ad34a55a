// The data browser: its tree, databases, filter and loading state. One test leaves its records to the next.
import assert from "node:assert/strict";
import { after, afterEach, before, beforeEach, test } from "node:test";
import {
    address,
    call,
    newPage,
    overflows,
    put,
    redis,
    screens,
    startBrowser,
    startCluster,
    violations,
} from "./cluster.js";

const hostile = "<img src=x onerror=alert(1)>";
const listings = "**/console/keys?*";
let cluster, browser, page;
const errors = [];

before(async () => {
    [browser, cluster] = await Promise.all([startBrowser(), startCluster()]);
});

after(() => Promise.all([browser?.close(), cluster?.stop()]));

beforeEach(async () => {
    page = await newPage(browser, { bypassCSP: true });
    page.on("pageerror", error => errors.push(error.message));
});

afterEach(async () => {
    await page.close();
    assert.deepEqual(errors.splice(0), []);
});

const open = () => page.goto(`${address("n1")}/#/data`);
const table = () => page.getByRole("region", { name: "Records" });
const button = name => page.getByRole("button", { name, exact: true });
const row = name => table().locator("tr", { has: page.getByRole("rowheader", { name, exact: true }) });
const says = text => table().getByText(text, { exact: true }).waitFor();
const names = () => table().getByRole("rowheader").allTextContents();
const numbered = (prefix, count) =>
    Object.fromEntries(Array.from({ length: count }, (_, i) => [prefix + String(i).padStart(5, "0"), "v"]));

test("Until the keys have arrived the browser says that it is loading, and only then that there are none", async () => {
    let release;
    const released = new Promise(resolve => (release = resolve));
    await page.route(listings, route => released.then(() => route.continue()));
    await open();
    await says("Loading keys.");
    assert.match(await table().locator("tbody").textContent(), /^Loading keys\.\s*$/);
    release();
    await says("This database is empty.");
    await page.getByLabel("Key prefix").fill("user");
    await says("No key has this prefix.");
});

test("Prefixes open level by level with their counts, and the list shows whole keys", async () => {
    await put({ motd: "hi", "user:1:cart": "book", "user:1:name": "Ann", "user:2": "Bob", "web/": "root" });
    await open();
    await says("2 prefixes and 1 record shown.");
    await row("user:").getByText("3 keys", { exact: true }).waitFor();
    await button("user:").click();
    await button("1:").press("Enter");
    await row("name").getByText("Ann").waitFor();
    assert.deepEqual(await names(), ["motd", "user:", "1:", "cart", "name", "2", "web/"]);
    await button("name").click();
    await page.getByRole("heading", { name: "user:1:name" }).waitFor();
    await button("user:").click();
    await row("2").waitFor({ state: "detached" });
    await button("List").click();
    await says("5 records shown.");
    assert.deepEqual(await names(), ["motd", "user:1:cart", "user:1:name", "user:2", "web/"]);
});

test("Each database shows only its own keys, and a new record goes into the chosen one", async () => {
    await put({ "{redis:1}job:1": "one", "{redis:1}motd": "other", "{redis:shop}cart": "full" });
    await open();
    await says("2 prefixes and 1 record shown.");
    const databases = page.getByLabel("Database");
    await databases.selectOption({ label: "Database shop (1 key)" });
    await row("cart").getByText("full").waitFor();
    await databases.selectOption({ label: "Database 1 (2 keys)" });
    await row("motd").getByText("other").waitFor();
    assert.deepEqual(await names(), ["job:", "motd"]);

    await databases.selectOption("2");
    await says("This database is empty.");
    await button("New record").click();
    await page.getByLabel("Key, without the prefix {redis:2}").fill("fresh");
    await page.getByRole("textbox", { name: "Value", exact: true }).fill("new");
    await button("Save").click();
    await row("fresh").getByText("new").waitFor();
    assert.equal((await call("GET", `/kv/${encodeURIComponent("{redis:2}fresh")}`)).value, "new");
    await button("Delete").click();
    await button("Delete {redis:2}fresh").click();
    await says("This database is empty.");
});

test("The filter leaves the records of one type, and the prefixes that have some", async () => {
    for (const command of ["HSET user:3 a 1", "RPUSH l a", "SADD s a", "ZADD z 1 a", "XADD x 1-1 a 1"]) {
        await redis(command);
    }

    await open();
    for (const [label, key] of Object.entries({ List: "l", Set: "s", "Sorted set": "z", Stream: "x", Hash: "user:" })) {
        await page.getByLabel("Type").selectOption({ label });
        await row(key).waitFor();
        await table()
            .getByText(/^1 (record|prefix) shown\.$/)
            .waitFor();
    }

    await row("user:").getByText("1 key", { exact: true }).waitFor();
    await button("user:").click();
    await row("3").getByText('hash {"a":"1"}').waitFor();
    assert.deepEqual(await names(), ["user:", "3"]);
    await page.getByLabel("Database").selectOption("1");
    await says("No key in this database has this type.");
});

test("Live changes reach open prefixes, mark counts as outdated, and respect the database and the filter", async () => {
    await open();
    await page.getByLabel("Type").selectOption("string");
    await button("user:").click();
    await button("2").click();
    await page.getByLabel("Follow changes live").check();
    await page.getByText("Every change appears here").waitFor();
    await says("2 prefixes and 1 record shown.");
    await redis("RPUSH user:9 a");
    await put({ "{redis:1}hidden": "v" });
    await put({ "user:2": "Eve", "new/1": "v" });
    await row("2").getByText("Eve").waitFor();
    await page.getByText("Someone has changed this record").waitFor();
    await row("new/").getByText("changed since counted").waitFor();
    await call("DELETE", "/kv/user:2");
    await row("2").waitFor({ state: "detached" });
    assert.deepEqual(await names(), ["motd", "new/", "user:", "1:", "web/"]);
    await button("Read again").click();
    await row("user:").getByText("2 keys", { exact: true }).waitFor();
});

test("Binary, invisible, very long and markup keys stay text, can be opened, and fit every screen", async () => {
    const long = `${"é".repeat(2000)}/`;
    await put({ [`odd/${hostile}/a`]: hostile, [`odd/${long}end`]: "far", "odd/a\n\u202eb": "v" });
    const keyBase64 = Buffer.from("odd/\xff\0:\xfe", "latin1").toString("base64");
    await call("POST", "/batch", { commands: [{ op: "put", keyBase64, value: "bytes" }] });
    await open();
    await button("odd/").click();
    await button("a\\x0a\\xe2\\x80\\xaeb").waitFor();
    await button(`${hostile}/`).click();
    await row("a").getByText(hostile).waitFor();
    assert.equal(await page.locator("img").count(), 0);
    await button("\\xff\\x00:").click();
    await button("\\xfe").click();
    await page.getByRole("heading", { name: "odd/\\xff\\x00:\\xfe" }).waitFor();
    await page.getByRole("textbox", { name: "Value", exact: true }).fill("edited");
    await button("Save").click();
    await row("\\xfe").getByText("edited").waitFor();
    await page.getByRole("button", { name: /^é+…é+\/$/ }).click();
    await button("end").click();
    await page.getByRole("heading", { name: `odd/${long}end` }).waitFor();
    for (const { colorScheme, viewport } of screens) {
        await page.emulateMedia({ colorScheme });
        await page.setViewportSize(viewport);
        assert.deepEqual([await violations(page), await overflows(page)], [[], []]);
    }
});

test("A large prefix is neither read nor counted to its end, and a filter finds its one hash", async () => {
    await put(numbered("big/", 50_000));
    await redis("HSET big/49990x a 1");
    const [listing] = await Promise.all([page.waitForResponse(listings), open()]);
    const { searched } = await listing.json();
    assert.ok(searched < 2000, `${searched} keys were searched`);
    await row("big/").getByText("1,000+ keys").waitFor();
    await button("big/").click();
    await says("100 records shown; there are more.");
    await button("Show more").click();
    await says("200 records shown; there are more.");
    assert.equal((await names()).at(200), "00199");
    await page.getByLabel("Type").selectOption("hash");
    await row("49990x").waitFor();
    await row("big/").getByText("1 key", { exact: true }).waitFor();
});

test("A search pauses after a limited number of keys, says how far it got, and continues on request", async () => {
    // Stands in for a database of millions of keys: every page of the search is the first one.
    await page.route("**/console/keys?cursor=*", route =>
        route.continue({ url: `${address("n1")}/console/keys?type=stream` }),
    );
    await open();
    await page.getByLabel("Type").selectOption("stream");
    await table()
        .getByText(/^No match so far; \d{3},\d{3} keys searched, and there are more\.$/)
        .waitFor();
    await page.unrouteAll();
    await button("Search further").click();
    await says("1 record shown.");
    assert.deepEqual(await names(), ["x"]);
});

test("A failed listing shows its reason instead of an empty database, and can be tried again", async () => {
    await page.route(listings, route => route.abort());
    await open();
    await table().getByRole("alert").getByText("did not respond").waitFor();
    await page.unrouteAll();
    await button("Try again").click();
    await row("motd").waitFor();
});

test("The tree works while one node is down, and says so when the shards have lost their majority", async () => {
    await open();
    await row("motd").waitFor();
    cluster.kill("n3");
    await button("web/").click();
    await table().getByText("root").waitFor();
    cluster.kill("n2");
    await page.getByLabel("Database").selectOption("3");
    await table()
        .getByRole("alert")
        .getByText(/majority/)
        .waitFor();
    assert.equal(await page.getByText("This database is empty.").count(), 0);
});
