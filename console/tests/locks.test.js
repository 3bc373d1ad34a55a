// The view of the locks: holders, waiters, and what it says when it can't show them all.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { address, call, newPage, overflows, put, screens, startBrowser, startCluster, violations } from "./cluster.js";
import { folderOf, holder, store } from "./lock-records.js";

const hostile = "<img src=x onerror=alert(1)>";
let cluster, browser, page;
const errors = [];

before(async () => {
    [browser, cluster] = await Promise.all([startBrowser(), startCluster()]);
    page = await newPage(browser, { bypassCSP: true });
    page.on("pageerror", error => errors.push(error.message));
});

after(() => Promise.all([browser?.close(), cluster?.stop()]));

const row = name => page.locator("tbody tr", { has: page.getByRole("rowheader", { name }) });
const listed = async (name, list) =>
    (await row(name).locator(`${list} li`).allInnerTexts()).map(text => text.split("\n")[0].trim());

test("The view says that it is loading, and then that no lock is held", async () => {
    await put({ [`${folderOf("crashed")}fence-of-lock`]: holder("web-1 process 1"), "locks/other": "v" });
    let release;
    const released = new Promise(resolve => (release = resolve));
    await page.route("**/kv?*", route => released.then(() => route.continue()));
    await page.goto(`${address("n1")}/#/locks`);
    await page.getByText("Loading the locks.").waitFor();
    release();
    await page.getByText("No process holds or waits for a lock under this prefix.").waitFor();
    await page.unrouteAll({ behavior: "wait" });
});

test("A lock shows its holder with lease and fencing token, and its waiters in the order of their places", async () => {
    const folder = folderOf("invoices");
    await store(folder, {
        lock: holder("web-1 process 11"),
        "fence-of-lock": holder("web-1 process 11"),
        "wait-l-aaaaaa": "1.0.100.0",
        "wait-n-aaaaaa": "web-3 process 33",
        "wait-l-bbbbbb": "1.0.99.0",
        "wait-n-bbbbbb": "web-2 process 22",
        "wait-l-cccccc": "1.0.101.0",
    });
    const { version } = await call("GET", `/kv/${encodeURIComponent(`${folder}fence-of-lock`)}`);
    await row("invoices").getByText(`Lease expiry: in 10 hours · fencing token ${version}`).waitFor();
    assert.deepEqual(await listed("invoices", "ul"), ["web-1 process 11"]);
    assert.deepEqual(await listed("invoices", "ol"), ["web-2 process 22", "web-3 process 33", "unnamed process"]);

    await call("DELETE", `/kv/${encodeURIComponent(`${folder}lock`)}`);
    await row("invoices").getByText("none").waitFor();
});

test("A semaphore shows its permits, and a writer waits until the readers have left", async () => {
    await store(folderOf("exports"), { "seat-0": holder("a process 1"), "seat-2": holder("b process 2") });
    await store(folderOf("catalog"), {
        "reader-01": holder("a process 1"),
        writer: holder("b process 2"),
        "wait-rr-aaaaaa": "1.0.5.0",
        "wait-n-aaaaaa": "c process 3",
    });
    await row("catalog").getByText("Reader-writer lock").waitFor();
    await row("exports").getByText("Semaphore").waitFor();
    assert.deepEqual(await listed("exports", "ul"), ["a process 1 permit 1", "b process 2 permit 3"]);
    assert.deepEqual(await listed("catalog", "ul"), ["a process 1 read"]);
    assert.deepEqual(await listed("catalog", "ol"), ["b process 2 write", "c process 3 read"]);

    await call("DELETE", `/kv/${encodeURIComponent(`${folderOf("catalog")}reader-01`)}`);
    await row("catalog").locator("ul").getByText("b process 2 write").waitFor();
});

test("The filter matches the names of locks and of processes", async () => {
    const filter = page.getByLabel("Filter by lock or process");
    await filter.fill("WEB-3");
    await page.getByText("1 lock, 1 with waiters.").waitFor();
    await row("invoices").waitFor();
    await filter.fill("export");
    await page.getByText("1 lock, 0 with waiters.").waitFor();
    await filter.fill("nobody");
    await page.getByText("No lock matches the filter.").waitFor();
    await filter.fill("");
});

test("Names of locks and holders stay text, and long ones fit every screen", async () => {
    await store(folderOf(`a/b ${hostile}`), { lock: holder(hostile) });
    await store(folderOf("n".repeat(1500)), { lock: holder("h".repeat(5000)) });
    await row(`a/b ${hostile}`).getByRole("listitem").getByText(hostile).waitFor();
    await row(/^n+…n+/).waitFor();
    assert.equal(await page.locator("img").count(), 0);
    for (const { colorScheme, viewport } of screens) {
        await page.emulateMedia({ colorScheme });
        await page.setViewportSize(viewport);
        assert.deepEqual([await violations(page), await overflows(page)], [[], []]);
    }
});

test("The locks of an application with a key prefix are found", async () => {
    await store(folderOf("checkout", "shop/locks/"), { lock: holder("shop-1 process 7") });
    await page.reload();
    await page.getByRole("button", { name: "shop/locks/" }).click();
    await row("checkout").getByText("shop-1 process 7").waitFor();
    assert.equal(await row("invoices").count(), 0);
});

test("With too many locks the view says that some are missing, and a longer prefix finds them", async () => {
    const leases = Array.from({ length: 5100 }, (_, i) => [`${folderOf(`job${i}`, "shop/locks/")}lock`, holder("w")]);
    await put(Object.fromEntries(leases));
    await page.getByText("Only the first 5,000 records were read, so locks may be missing.").waitFor();
    assert.equal(await page.locator("tbody tr").count(), 100);
    await page.getByLabel("Key prefix of the locks").fill("shop/locks/{job999");
    await page.getByText("1 lock, 0 with waiters.").waitFor();
    await row("job999").waitFor();
});

test("Without a majority the view shows the error, and no holder that may be outdated", async () => {
    cluster.kill("n2");
    cluster.kill("n3");
    await page
        .getByRole("alert")
        .getByText(/majority/)
        .waitFor();
    assert.equal(await page.locator("tbody tr").count(), 0);
    assert.deepEqual(errors, []);
});
