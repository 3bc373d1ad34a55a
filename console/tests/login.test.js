// Authentication, in a real browser, against a cluster with TLS and users: two of its three nodes are of other origins.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { request } from "playwright-core";
import { address, newPage, show as showOn, startBrowser, startCluster, violations } from "./cluster.js";

const at = node => address(node).replace("http", "https");
const revoked = "The token is not valid. It may have expired or been revoked.";
let cluster, admin, browser, page;
const users = { ann: ["write", "operate"], bob: ["read", "write user/"], eve: ["read user/"] };
const tokens = {};
const asked = [];
const errors = [];

before(async () => {
    cluster = await startCluster("--secure");
    const token = readFileSync(`${cluster.folder}/certs/admin.token`, "utf8").trim();
    const extraHTTPHeaders = { Authorization: `Bearer ${token}` };
    admin = await request.newContext({ baseURL: at("n2"), ignoreHTTPSErrors: true, extraHTTPHeaders, timeout: 60_000 });
    for (const [name, rights] of Object.entries(users)) {
        await call("PUT", `/users/${name}`, { rights });
        tokens[name] = (await call("POST", `/users/${name}/token`)).token;
    }

    await call("PUT", "/kv/user/1", { value: "Ann" });
    await call("PUT", "/kv/price", { value: "10" });
    browser = await startBrowser();
    page = await open();
});

after(async () => {
    await browser?.close();
    await admin?.dispose();
    await cluster?.stop();
});

const call = async (method, path, data) => (await admin.fetch(path, { method, data, failOnStatusCode: true })).json();

async function open(options = {}, prepare = async () => {}) {
    const opened = await newPage(browser, { ignoreHTTPSErrors: true, ...options });
    opened.on("pageerror", error => errors.push(error.message));
    opened.on("request", request => asked.push(request.url()));
    await prepare(opened);
    await opened.goto(at("n1"));
    await field(opened).waitFor();
    return opened;
}

const field = (on = page) => on.getByLabel("Token", { exact: true });
const show = (view, on = page) => showOn(view, on);

async function logIn(name, on = page) {
    await field(on).fill(tokens[name]);
    await on.getByRole("button", { name: "Log in" }).click();
    await on.getByText("Live from").waitFor();
}

async function save(key, value, on = page) {
    await on.getByRole("button", { name: key, exact: true }).click();
    await on.getByRole("heading", { name: key }).waitFor();
    await on.getByRole("textbox", { name: "Value", exact: true }).fill(value);
    await on.getByRole("button", { name: "Save" }).click();
}

test("Without a token the page asks for one, and shows nothing of the cluster", async () => {
    assert.equal(await field().getAttribute("type"), "password");
    await page.getByText("flotilla user token NAME").waitFor();
    assert.equal(await page.getByRole("alert").count(), 0);
});

test("A wrong token leads back to the question, with the reason", async () => {
    await field().fill("ann.wrong");
    await page.keyboard.press("Enter");
    await page.getByRole("alert").getByText(revoked).waitFor();
    await field().fill("zwölf €");
    await page.keyboard.press("Enter");
    await page.getByText("A token has only ASCII letters").waitFor();
    assert.equal(await page.getByText(revoked).count(), 0);
});

test("The question has no violation of WCAG 2.2 AA, and sends no request while it is open", async () => {
    const narrow = { bypassCSP: true, colorScheme: "dark", viewport: { width: 390, height: 844 } };
    const other = await open(narrow, opened => opened.clock.install());
    const before = asked.length;
    await other.clock.runFor(10_000);
    assert.deepEqual(await violations(other), []);
    assert.equal(asked.length, before);
    await other.close();
});

test("With a token the page shows who is logged in, and keeps the token nowhere", async () => {
    await logIn("ann");
    await page.locator("header").getByText("ann").waitFor();
    const { cookies, origins } = await page.context().storageState();
    assert.ok(!JSON.stringify([cookies, origins, await page.content()]).includes(tokens.ann));
    assert.ok(asked.every(url => !url.includes(tokens.ann)));
});

test("The overview shows when the first certificate expires, and only an administrator sees the users", async () => {
    await show("overview");
    await page.getByText(/the certificate of n\d is valid until/).waitFor();
    await show("users");
    await page.getByText(/admin permission/).waitFor();
    await call("PUT", "/users/ann", { rights: ["write", "operate", "admin"] });
    await show("overview");
    await page.getByText("Certificates").waitFor();
    await show("users");
    await page.getByRole("row", { name: /bob .*write user\// }).waitFor();
});

test("Changes are followed live, and the lab answers", async () => {
    await show("data");
    await page.getByLabel("Follow changes live").check();
    await page.getByText("Every change appears here").waitFor();
    await show("chaos");
    await page.getByRole("button", { name: "Kill n3" }).waitFor();
});

test("Logging out clears the page, and asks for a token again", async () => {
    await show("data");
    await page.getByRole("button", { name: "List" }).click();
    await page.getByText("user/1").waitFor();
    await page.getByRole("button", { name: "Log out" }).click();
    await field().waitFor();
    assert.equal(await page.getByText("user/1").count(), 0);
    assert.equal(await page.getByRole("alert").count(), 0);
});

test("Without the operate permission the page changes records only, and a refusal has the node's words", async () => {
    const other = await open();
    await logIn("bob", other);
    await show("ring", other);
    await other.getByText("the operate permission is missing").first().waitFor();
    await show("data", other);
    await other.getByText("the operate permission is missing").waitFor({ state: "detached" });
    await other.getByRole("button", { name: "List" }).click();
    await save("user/1", "Bob", other);
    await other.getByText("Saved as version").waitFor();
    await save("price", "0", other);
    await other.getByText(/user:bob needs the write permission for "price"/).waitFor();
    await other.close();
});

test("A user who may read one prefix sees it in the tree, and is told which permission other keys need", async () => {
    const other = await open();
    await logIn("eve", other);
    await show("data", other);
    await other.getByText("1 prefix shown. Only the keys that you have permission to read are listed.").waitFor();
    assert.deepEqual(await other.getByRole("rowheader").allTextContents(), ["user/"]);
    await other.getByLabel("Database").selectOption("1");
    await other.getByText(/user:eve needs the read permission for "\{redis:1\}"/).waitFor();
    await show("locks", other);
    await other.getByText(/user:eve needs the read permission for "locks\/"/).waitFor();
    assert.equal(await other.getByText("No process holds").count(), 0);
    await other.close();
});

test("The token and the scheme go along to another node", async () => {
    await logIn("ann");
    await show("overview");
    cluster.kill("n1");
    await page.getByText(/n1 stopped answering.*live from node n[23]/).waitFor();
    await show("data");
    await save("user/1", "Eve");
    await page.getByText("Saved as version").waitFor();
    assert.ok(asked.some(url => url.startsWith(`${at("n2")}/kv`) || url.startsWith(`${at("n3")}/kv`)));
});

test("A revoked token leads back to the question", async () => {
    await call("DELETE", "/users/ann/token");
    await page.getByRole("alert").getByText(revoked).waitFor();
    assert.deepEqual(errors, []);
});
