// Photographs every view of a cluster at work, dark and light, wide and narrow: node screenshots.js FOLDER
import { spawn } from "node:child_process";
import { address, call, put, redis, root, startBrowser, startCluster } from "./cluster.js";
import { folderOf, holder, store } from "./lock-records.js";

const folder = process.argv[2];
const formats = ["dark", "light"].flatMap(colorScheme => [
    { name: colorScheme, colorScheme, viewport: { width: 1366, height: 900 } },
    { name: `${colorScheme}-phone`, colorScheme, viewport: { width: 390, height: 844 }, deviceScaleFactor: 2 },
]);
const sleep = seconds => new Promise(resolve => setTimeout(resolve, 1000 * seconds));
const orders = 100_000;
const order = i => `order/${String(i).padStart(6, "0")}`;
const valueOf = i =>
    JSON.stringify({ customer: `user/${(i * 7919) % 9973}`, items: 1 + (i % 7), total: (i * 37) % 20_000 });

const cluster = await startCluster();
const browser = await startBrowser();
let isOver = false;
const clients = [];
try {
    await fill();
    clients.push(...Array.from({ length: 12 }, (_, i) => work(i)));
    const pages = await Promise.all(formats.map(open));
    const [first] = pages;
    const everywhere = deed => Promise.all(pages.map(deed));
    const show = view => everywhere(page => page.evaluate(to => void (location.hash = `#/${to}`), view));
    // All at once, so that each has the same moment.
    const take = (view, isMeant = () => true) =>
        everywhere(async (page, i) => {
            if (isMeant(page)) {
                await page.screenshot({ path: `${folder}/${view}-${formats[i].name}.png`, animations: "disabled" });
            }
        });

    await run("backup", `${cluster.folder}/first.flotilla`).ended;
    await sleep(40);
    await take("overview");
    await show("metrics");
    await sleep(2);
    await take("metrics");

    await show("data");
    for (const name of ["user:", "17:", "profile", "JSON"]) {
        await everywhere(page => page.getByRole("button", { name, exact: true }).click());
    }

    await take("data");
    await holdLocks();
    await show("locks");
    await everywhere(page => page.getByText("4 locks").waitFor());
    await take("locks");
    await show("queues");
    await everywhere(page => page.getByRole("button", { name: "emails" }).click());
    await everywhere(page => page.getByRole("region", { name: "Table of jobs" }).waitFor());
    await take("queues");

    await call("PUT", "/config/mode", { mode: "sync", shards: "all" });
    await show("cap");
    await sleep(15);
    await take("cap");
    await call("PUT", "/config/mode", { mode: "raft", shards: "all" });
    await show("traffic");
    await sleep(4);
    await take("traffic");

    await show("ring");
    await sleep(2);
    // Slots move within seconds: each width gets a move of its own.
    const isMoving = page => page.locator(".ring-drawing .move").first();
    for (const [shard, width] of [
        [4, 1366],
        [5, 390],
    ]) {
        await fetch(`${address("n1")}/addshard`, { method: "POST", body: `shardID=${shard}` });
        const isMeant = page => page.viewportSize().width === width;
        await Promise.all(pages.filter(isMeant).map(page => isMoving(page).waitFor({ timeout: 30_000 })));
        await take("ring", isMeant);
        await isMoving(first).waitFor({ state: "detached", timeout: 120_000 });
        await sleep(3);
    }

    await show("chaos");
    await first.getByRole("button", { name: "4 clients" }).click();
    await sleep(12);
    await first.getByRole("button", { name: "Kill n2" }).click();
    await sleep(6);
    await take("chaos");
    await show("shards/2");
    await sleep(2);
    await take("shards");
    await show("overview");
    await sleep(2);
    await take("alarm");
    await show("timeline");
    await sleep(2);
    await take("timeline");
} finally {
    isOver = true;
    await Promise.all(clients);
    await browser.close();
    await cluster.stop();
}

async function open(format) {
    const page = await (await browser.newContext({ ...format, reducedMotion: "reduce" })).newPage();
    await page.addInitScript(() => localStorage.setItem("flotilla.explain", "no"));
    await page.goto(address("n1"));
    await page.getByText("Live from").waitFor();
    return page;
}

function run(...words) {
    const command = spawn(`${root}flotilla`, [...words, "--endpoint", address("n1")], {
        stdio: ["pipe", "ignore", "inherit"],
    });
    const ended = new Promise((resolve, reject) =>
        command.on("exit", code => (code ? reject(new Error(`flotilla ${words[0]} exited with ${code}`)) : resolve())),
    );
    return { input: command.stdin, ended };
}

async function fill() {
    const load = run("load", "-");
    load.input.end(Array.from({ length: orders }, (_, i) => `${order(i)}\t${valueOf(i)}\n`).join(""));
    await load.ended;
    await put({
        "config/currency": "EUR",
        "config/theme": "dark",
        "user:17:profile": JSON.stringify({ name: "Ann", city: "Lisbon", newsletter: true }),
        "user:18:profile": JSON.stringify({ name: "Bob", city: "Oslo", newsletter: false }),
        "queue/{emails}/dead/1700000000000-000000000000000000000001-010": JSON.stringify({
            format: 1,
            enqueuedAtMs: 1,
            id: "welcome-17",
            error: "The mail server did not respond.",
            payload: { user: 17 },
        }),
        visits: "48211",
    });
    await put({ "user:17:session": "c1f0a7e2" }, { ttlSeconds: 1800 });
    await redis("HSET user:17:cart book 2 pen 1");
    await redis("RPUSH user:17:orders 42 977 1204");
    await redis("ZADD leaderboard 310 ann 275 bob");
}

async function holdLocks() {
    const [web1, web2, worker] = ["web-1 process 4120", "web-2 process 3877", "worker-1 process 912"];
    const held = (part, process) => ({ [part]: holder(process), [`fence-of-${part}`]: holder(process) });
    const waiting = (claim, id, process) => ({ [`wait-${claim}-${id}`]: `1.0.${id}.0`, [`wait-n-${id}`]: process });
    for (const [name, ...parts] of [
        ["invoices", held("lock", web1), waiting("l", 1, worker), waiting("l", 2, web2)],
        ["cleaner", held("lock", worker), waiting("l", 1, web1)],
        ["exports", held("seat-0", web2), held("seat-1", worker)],
        ["catalog", { "reader-1": holder(web1), "reader-2": holder(web2) }, held("writer", worker)],
    ]) {
        await store(folderOf(name), Object.assign({}, ...parts), 15);
    }
}

/** A client that reads and writes until all pictures are taken. */
async function work(seed) {
    for (let i = seed; !isOver; i += 7) {
        const key = encodeURIComponent(order(i % 5 ? (i * 104_729) % orders : 42 + (i % 15 ? 0 : 1)));
        const node = `n${1 + (i % 3)}`;
        const [method, body] = i % 4 ? ["GET"] : ["PUT", { value: valueOf(i) }];
        await call(method, `/kv/${key}`, body, node).catch(() => {}); // One of the nodes is killed on the way.
        await sleep(0.03);
    }
}
