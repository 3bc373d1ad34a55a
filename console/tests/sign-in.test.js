// Signing in, in a real browser, against the mock with TLS and users: two of its three nodes are of other origins.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";

const port = 32100;
const home = `https://127.0.0.1:${port}`;
const revoked = "The token is not valid. It may have been revoked.";
const folder = mkdtempSync(`${tmpdir()}/flotilla-sign-in-`);
let mock, browser, page;
const asked = [];
const errors = [];

before(async () => {
    const files = ["-keyout", `${folder}/node.key`, "-out", `${folder}/node.crt`];
    const kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=mock"];
    execFileSync("openssl", ["req", "-x509", ...kind, ...files], { stdio: "ignore" });
    const server = new URL("../mock/server.js", import.meta.url).pathname;
    const flags = ["--port", `${port}`, "--users", "--certs", folder];
    mock = spawn(process.execPath, [server, ...flags], { stdio: ["ignore", "pipe", "inherit"] });
    await new Promise((resolve, reject) => {
        mock.stdout.once("data", resolve);
        mock.once("exit", code => reject(new Error(`the mock ended with ${code}`)));
    });
    browser = await chromium.launch({
        executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
        args: process.getuid() === 0 ? ["--no-sandbox"] : [],
    });
    page = await open();
});

after(async () => {
    await browser?.close();
    mock?.kill();
    rmSync(folder, { recursive: true, force: true });
});

async function open(options = {}) {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, ...options });
    const opened = await context.newPage();
    opened.setDefaultTimeout(10_000);
    opened.on("pageerror", error => errors.push(error.message));
    opened.on("request", request => asked.push(request.url()));
    await opened.goto(home);
    await field(opened).waitFor();
    return opened;
}

const field = (on = page) => on.getByLabel("Token", { exact: true });
const show = (view, on = page) => on.evaluate(to => void (location.hash = `#/${to}`), view);
const lab = path => fetch(`http://127.0.0.1:${port + 89}/lab/${path}`, { method: "POST" });

async function signIn(name, on = page) {
    await field(on).fill(`${name}.token`);
    await on.getByRole("button", { name: "Sign in" }).click();
    await on.getByText("Live from").waitFor();
}

test("Without a token the page asks for one, once, and shows nothing of the cluster", async () => {
    assert.equal(await field().getAttribute("type"), "password");
    await page.getByText("flotilla user token NAME").waitFor();
    assert.equal(await page.getByRole("alert").count(), 0);
    const before = asked.length;
    await page.waitForTimeout(4000);
    assert.equal(asked.length, before);
});

test("A wrong token leads back to the question, with the reason", async () => {
    await field().fill("ann.wrong");
    await page.keyboard.press("Enter");
    await page.getByRole("alert").getByText(revoked).waitFor({ timeout: 2000 });
    await field().fill("zwölf €");
    await page.keyboard.press("Enter");
    await page.getByText("A token is one word").waitFor();
    assert.equal(await page.getByText(revoked).count(), 0);
});

test("The question has no violation of WCAG 2.2 AA", async () => {
    const other = await open({ bypassCSP: true, colorScheme: "dark", viewport: { width: 390, height: 844 } });
    await other.evaluate(readFileSync(new URL("../node_modules/axe-core/axe.min.js", import.meta.url), "utf8"));
    const { violations } = await other.evaluate(() => axe.run(document));
    assert.deepEqual(
        violations.map(found => found.id),
        [],
    );
    await other.context().close();
});

test("With a token the page shows who is signed in, and keeps the token nowhere", async () => {
    await signIn("ann");
    await page.locator("header").getByText("ann").waitFor();
    const { cookies, origins } = await page.context().storageState();
    assert.doesNotMatch(JSON.stringify([cookies, origins, await page.content()]), /ann\.token/);
    assert.ok(asked.every(url => !url.includes("ann.token")));
});

test("Changes are followed live, and the lab answers", async () => {
    await show("data");
    await page.getByLabel("Follow changes live").check();
    await page.getByText("Every change appears here").waitFor();
    await show("chaos");
    await page.getByRole("button", { name: "Kill n3" }).waitFor();
});

test("The token and the scheme go along to another node", async () => {
    await lab("kill?node=n1");
    await page.getByText(/n1 stopped answering.*live from node n2/).waitFor();
    await show("data");
    await page.getByRole("button", { name: "user/1", exact: true }).click();
    await page.getByRole("textbox", { name: "Value", exact: true }).fill("Eve");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Saved as version").waitFor();
    assert.ok(asked.some(url => url.startsWith(`https://127.0.0.1:${port + 1}/kv`)));
    await lab("restart?node=n1");
});

test("Who signs out is asked again, and leaves nothing on the page", async () => {
    await page.getByRole("button", { name: "Sign out" }).click();
    await field().waitFor();
    assert.equal(await page.getByText("user/1").count(), 0);
    assert.equal(await page.getByRole("alert").count(), 0);
});

test("Without the right operate the page changes records only, and a refusal has the node's words", async () => {
    const other = await open();
    await signIn("bob", other);
    await show("ring", other);
    await other.getByText("the right operate is missing").first().waitFor();
    await show("data", other);
    await other.getByText("the right operate is missing").waitFor({ state: "detached" });
    for (const [key, answer] of [
        ["user/1", "Saved as version"],
        ["bytes", "user:bob may not do this."],
    ]) {
        await other.getByRole("button", { name: key, exact: true }).click();
        await other.getByRole("textbox", { name: "Value", exact: true }).fill("00");
        await other.getByRole("button", { name: "Save" }).click();
        await other.getByText(answer).waitFor();
    }

    await other.context().close();
});

test("A revoked token leads back to the question at once", async () => {
    await signIn("ann");
    await fetch(`http://127.0.0.1:${port + 89}/lab/revoke`, { method: "POST" });
    await page.getByRole("alert").getByText(revoked).waitFor({ timeout: 3000 });
    assert.deepEqual(errors, []);
});
