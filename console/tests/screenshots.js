// Photographs every view of a cluster at work, dark and light, wide and narrow: node screenshots.js FOLDER
import { spawn } from "node:child_process";
import { address, call, root, startBrowser, startCluster } from "./cluster.js";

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
    await everywhere(page => page.getByRole("button", { name: order(3) }).click());
    await everywhere(page => page.getByRole("button", { name: "JSON", exact: true }).click());
    await take("data");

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

function fill() {
    const load = run("load", "-");
    load.input.end(Array.from({ length: orders }, (_, i) => `${order(i)}\t${valueOf(i)}\n`).join(""));
    return load.ended;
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
