// The reader of server-sent events, with texts cut anywhere and with a server that breaks off.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runnerImport } from "vite";

const page = Object.assign(new EventTarget(), { hidden: false });
globalThis.document = page;
const file = fileURLToPath(new URL("../src/events.ts", import.meta.url));
const { EventParser, follow } = (await runnerImport(file, { configFile: false, logLevel: "error" })).module;

const read = (...parts) => {
    const parser = new EventParser();
    return { events: parts.flatMap(part => parser.take(part)).map(e => `${e.name}=${e.data}`), parser };
};

test("Fields have their meaning, and all else is ignored", () => {
    const { events, parser } = read(
        ": a comment\n\nretry: 20\nretry: 1s\nid: 7\nevent: put\ndata: a\ndata:b\ndata:  c\ndata\nother: x\n\ndata: d\n\n",
    );
    assert.deepEqual(events, ["put=a\nb\n c\n", "message=d"]);
    assert.deepEqual([parser.lastId, parser.retry], ["7", 20]);
});

test("An id counts once its event is complete, and can be taken back", () => {
    assert.equal(read("id: 1\ndata: a\n\nid: 2\ndata: b\n").parser.lastId, "1");
    assert.equal(read("id: 1\n\nid: 2\0\n\n").parser.lastId, "1");
    assert.equal(read("id: 1\n\nid\n\n").parser.lastId, "");
});

test("An event without data is none, and its name is forgotten", () =>
    assert.deepEqual(read("event: put\n\ndata: a\n\ndata:\n\n").events, ["message=a", "message="]));

test("Wherever a stream is cut, and whatever ends its lines, its events are the same", () => {
    for (const end of ["\n", "\r", "\r\n"]) {
        const text = ["id: 1", "event: put", "data: x:y", "data: z", "", ": beat", "data: last", "", ""].join(end);
        for (let i = 0; i <= text.length; i++) {
            for (let j = i; j <= text.length; j++) {
                const { events } = read(text.slice(0, i), text.slice(i, j), text.slice(j));
                assert.deepEqual(events, ["put=x:y\nz", "message=last"], JSON.stringify([end, i, j]));
            }
        }
    }
});

test("An event is reported at once, also when its last line ends with CR", () =>
    assert.deepEqual(read("data: a\r\r").events, ["message=a"]));

/** Follows a server that gives one answer after the other, until the last one. Returns the requests and the reported events. */
async function listen(...answers) {
    const [asked, told] = [[], []];
    const server = createServer((request, response) => {
        asked.push(request.headers["last-event-id"] ?? "-");
        answers[asked.length - 1](response);
    });
    await new Promise(resolve => server.listen(0, "127.0.0.1", resolve));
    await new Promise(resolve => {
        const url = `http://127.0.0.1:${server.address().port}/`;
        const close = follow(url, fetch, {
            onEvent: (name, data) => {
                told.push(`${name}=${data}`);
                if (name === "end") {
                    close();
                    resolve();
                }
            },
            onBreak: () => told.push("break"),
            onRefusal: answer => resolve(told.push(answer.status)),
        });
    });
    await new Promise(resolve => setTimeout(resolve, 50)); // Nothing more may come.
    server.closeAllConnections();
    server.close();
    return { asked, told };
}

const stream = (text, end) => response => {
    response.writeHead(200, { "Content-Type": "text/event-stream; charset=utf-8" });
    response.write(text, () => end?.(response));
};

test("After a break it goes on from the latest event, and what was not complete is dropped", async () => {
    const { asked, told } = await listen(
        stream("retry: 1\nid: 1\ndata: ä\n\nid: 2\ndata: half", response => response.end()),
        response => response.destroy(),
        stream("data: b\n\n", response => response.destroy()),
        stream("event: end\ndata: c\n\ndata: after the end\n\n"),
    );
    assert.deepEqual(asked, ["-", "1", "1", "1"]);
    assert.deepEqual(told, ["message=ä", "break", "break", "message=b", "break", "end=c"]);
});

test("A character that is split over two parts stays whole", async () => {
    const [head, tail] = [Buffer.from("event: end\ndata: \u{1F6A2}\n\n").subarray(0, 19), Buffer.from("\u{1F6A2}\n\n")];
    const { told } = await listen(stream(head, response => setTimeout(() => response.write(tail.subarray(2)), 20)));
    assert.deepEqual(told, ["end=\u{1F6A2}"]);
});

test("An answer that is no stream is reported, and not requested again", async () => {
    const refuse = status => response => response.writeHead(status, { "Content-Type": "text/plain" }).end();
    assert.deepEqual(await listen(refuse(410)), { asked: ["-"], told: [410] });
    assert.deepEqual(await listen(refuse(200)), { asked: ["-"], told: [200] });
});

test("A hidden page gives its connection back, and goes on from the latest event when it is seen again", async () => {
    const asked = [];
    const server = createServer((request, answer) => {
        asked.push({
            from: request.headers["last-event-id"],
            left: new Promise(resolve => answer.on("close", resolve)),
        });
        answer.writeHead(200, { "Content-Type": "text/event-stream" }).write(`id: ${asked.length}\ndata: a\n\n`);
    });
    await new Promise(resolve => server.listen(0, "127.0.0.1", resolve));
    const show = isHidden => {
        page.hidden = isHidden;
        page.dispatchEvent(new Event("visibilitychange"));
    };
    let heard;
    const next = () => new Promise(resolve => (heard = resolve));
    let event = next();
    let breaks = 0;
    const close = follow(`http://127.0.0.1:${server.address().port}/`, fetch, {
        onEvent: () => heard(),
        onBreak: () => breaks++,
    });
    await event;
    show(true);
    await asked[0].left;
    event = next();
    show(false);
    await event;
    close();
    server.closeAllConnections();
    server.close();
    assert.deepEqual([asked.map(one => one.from), breaks], [[undefined, "1"], 0]);
});
