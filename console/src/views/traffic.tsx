// What keeps the cluster busy and what fills it: hot keys, clients, slow requests and sizes, all under one prefix.

import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Answer, send } from "../calls";
import { bytes, clock, compact, count, latency, plural, share } from "../format";
import { labelOf, rawOf } from "../keys";
import { Choice, Explain } from "../parts";
import { BarCell, Table } from "../table";

type Key = { key?: string; keyBase64?: string };
type Counts = { requests: number; writes: number };
type Prefix = { prefix?: string; prefixBase64?: string; keys: number; bytes: number };
type Client = { protocol: string; address: string; user?: string; name?: string; forwardedFor?: string };

interface Slow extends Key {
    timeMs: number;
    micros: number;
    node: string;
    command: string;
    batch: number;
    client: Client;
    script?: string;
    scriptTitle?: string;
    limit?: string;
}

interface Traffic {
    requests: number;
    isEstimate: boolean;
    keys: (Key & Counts)[];
    clients: ({ client: Client } & Counts)[];
    slow: Slow[];
    missing: string[];
}

interface Sizes {
    keys: number;
    bytes: number;
    prefixes: Prefix[];
    largest: (Key & { type: string; bytes: number })[];
    warnings: string[];
}

/** A title, what a row shows there, and its kind: text that wraps, a number, or a number with a bar from 0 to 1. */
type Column<T> = [string, (row: T) => ComponentChildren, ("text" | "number" | ((row: T) => number))?];
type Choose = (prefix: string) => void;

const refreshMs = 2000;
const firstRows = 10;
const get = <T,>(route: string, prefix: string) =>
    send<T>({ method: "GET", path: `${route}?prefix=${encodeURIComponent(prefix)}&limit=100` });

export function TrafficView() {
    const [prefix, setPrefix] = useState("");
    const [isLive, setLive] = useState(true);
    const [answer, setAnswer] = useState<Answer<Traffic> | null>(null);
    useEffect(() => {
        let isOver = false;
        const read = async () => {
            const got = await get<Traffic>("/traffic", prefix);
            if (!isOver) {
                setAnswer(got);
                timer = isLive ? setTimeout(read, refreshMs) : timer;
            }
        };
        let timer = setTimeout(read, 150);
        return () => {
            isOver = true;
            clearTimeout(timer);
        };
    }, [prefix, isLive]);

    return (
        <>
            <Explain>
                Every node and router keeps a sample of the last minute's requests, and a log of slow ones. Choose a key
                to see who uses it. You see only what your permissions allow. Values are never shown.
            </Explain>
            <div class="tools">
                <input
                    type="search"
                    aria-label="Key prefix"
                    placeholder="Key prefix"
                    value={prefix}
                    onInput={event => setPrefix(event.currentTarget.value)}
                />
                <label class="check">
                    <input type="checkbox" checked={isLive} onChange={() => setLive(!isLive)} /> Refresh
                </label>
                {answer?.ok && (
                    <span class="quiet">
                        {plural(answer.body.requests, "request")} in the last minute
                        {answer.body.isEstimate && ", estimated from a sample"}
                    </span>
                )}
            </div>
            {answer?.problem && <p class="notice bad">{answer.problem}</p>}
            {answer?.ok && <Requests traffic={answer.body} choose={setPrefix} />}
            <SizeTables prefix={prefix} choose={setPrefix} />
        </>
    );
}

function Requests({ traffic, choose }: { traffic: Traffic; choose: Choose }) {
    const [order, setOrder] = useState<"timeMs" | "micros">("timeMs");
    const counts: Column<Counts>[] = [
        ["Requests", row => (traffic.isEstimate ? "~" : "") + compact(row.requests), "number"],
        ["Writes", row => `${Math.round((100 * row.writes) / row.requests)} %`, "number"],
        shareColumn(row => row.requests, traffic.requests),
    ];
    const key: Column<Key> = ["Key", row => keyCell(row, choose), "text"];
    const client: Column<{ client: Client }> = ["Client", row => clientCell(row.client), "text"];
    const slow: Column<Slow>[] = [
        ["Finished", row => <span title={new Date(row.timeMs).toString()}>{clock(row.timeMs)}</span>],
        ["Took", row => latency(row.micros), "number"],
        ["Command", commandCell, "text"],
        key,
        client,
        ["At", row => row.node],
    ];
    const orders = [
        ["timeMs", "Newest"],
        ["micros", "Slowest"],
    ] as const;
    return (
        <>
            {traffic.missing.length > 0 && (
                <p class="notice warning">
                    No response from {traffic.missing.join(", ")}, so requests sent there are not shown. If the cause is
                    overload, run flotilla hot-keys --timeout 1m, which waits longer.
                </p>
            )}
            <div class="rankings">
                <Ranking title="Hot keys" none="No key stands out." rows={traffic.keys} columns={[key, ...counts]} />
                <Ranking title="Clients" none="No requests." rows={traffic.clients} columns={[client, ...counts]} />
            </div>
            <Ranking
                title="Slow requests"
                none="No request was slow."
                rows={[...traffic.slow].sort((a, b) => b[order] - a[order])}
                columns={slow}>
                <Choice label="Order" value={order} options={orders} onChange={setOrder} />
            </Ranking>
        </>
    );
}

/** The nodes read all records for this, so it happens only on request. */
function SizeTables({ prefix, choose }: { prefix: string; choose: Choose }) {
    const [shown, setShown] = useState<{ prefix: string; answer?: Answer<Sizes> } | null>(null);
    const asked = useRef(0);
    const measure = async (under: string) => {
        const turn = ++asked.current;
        choose(under);
        setShown({ prefix: under });
        const answer = await get<Sizes>("/sizes", under);
        setShown(old => (turn === asked.current ? { prefix: under, answer } : old));
    };
    const isReading = shown?.prefix === prefix && !shown.answer;
    const answer = shown?.prefix === prefix ? shown.answer : undefined;
    const sizes = answer?.ok ? answer.body : null;
    const amounts: Column<{ bytes: number }>[] = [
        ["Size", row => bytes(row.bytes), "number"],
        shareColumn(row => row.bytes, sizes?.bytes ?? 0),
    ];
    return (
        <>
            <div class="tools">
                <button type="button" disabled={isReading} onClick={() => measure(prefix)}>
                    {isReading ? "Reading the records…" : "Measure sizes"}
                </button>
                <span class={answer?.problem ? "bad" : "quiet"} role="status">
                    {sizes
                        ? `${bytes(sizes.bytes)} in ${plural(sizes.keys, "record")}`
                        : (answer?.problem ?? "Reads all records under the prefix once.")}
                </span>
            </div>
            {sizes && sizes.warnings.length > 0 && <p class="notice warning">{sizes.warnings.join(" ")}</p>}
            {sizes && (
                <div class="rankings">
                    <Ranking
                        title="Largest prefixes"
                        none="These keys have no deeper prefixes."
                        rows={sizes.prefixes}
                        restOf={rows => otherRecords(sizes, rows)}
                        columns={[
                            [
                                "Prefix",
                                row =>
                                    (row.prefix ?? row.prefixBase64)
                                        ? keyCell({ key: row.prefix, keyBase64: row.prefixBase64 }, measure)
                                        : "All other records",
                                "text",
                            ],
                            ["Keys", row => count(row.keys), "number"],
                            ...amounts,
                        ]}
                    />
                    <Ranking
                        title="Largest records"
                        none="No records."
                        rows={sizes.largest}
                        columns={[["Key", row => keyCell(row, measure), "text"], ["Type", row => row.type], ...amounts]}
                    />
                </div>
            )}
        </>
    );
}

function Ranking<T>(props: {
    title: string;
    none: string;
    rows: T[];
    columns: Column<NoInfer<T>>[];
    /** A last row for what is not shown. */
    restOf?: (shown: NoInfer<T>[]) => NoInfer<T> | null;
    children?: ComponentChildren;
}) {
    const [showsAll, setShowsAll] = useState(false);
    const shown = showsAll ? props.rows : props.rows.slice(0, firstRows);
    const rest = props.restOf?.(shown);
    const titles = props.columns.map(([title, , kind]) => [title, kind === "text" || !kind ? "text" : "number"]);
    return (
        <section class="ranking">
            <div class="tools">
                <h2>{props.title}</h2>
                {props.children}
            </div>
            {props.rows.length === 0 ? (
                <p class="empty">{props.none}</p>
            ) : (
                <Table label={props.title} columns={Object.fromEntries(titles)}>
                    {(rest ? [...shown, rest] : shown).map((row, index) => (
                        <tr key={index}>
                            {props.columns.map(([title, cell, kind]) =>
                                typeof kind === "function" ? (
                                    <BarCell key={title} part={kind(row)}>
                                        {cell(row)}
                                    </BarCell>
                                ) : (
                                    <td key={title} class={kind === "text" ? "wraps" : kind}>
                                        {cell(row)}
                                    </td>
                                ),
                            )}
                        </tr>
                    ))}
                </Table>
            )}
            {props.rows.length > firstRows && (
                <div class="buttons">
                    <button type="button" onClick={() => setShowsAll(!showsAll)}>
                        {showsAll ? `Show only ${firstRows}` : `Show all ${props.rows.length}`}
                    </button>
                </div>
            )}
        </section>
    );
}

const shareColumn = <T,>(part: (row: T) => number, all: number): Column<T> => [
    "Share",
    row => share(part(row), all),
    row => part(row) / all,
];

/** The records that are in none of the prefixes shown. */
function otherRecords(sizes: Sizes, shown: Prefix[]): Prefix | null {
    const rest = (of: "keys" | "bytes") => shown.reduce((left, row) => left - row[of], sizes[of]);
    return rest("keys") > 0 ? { keys: rest("keys"), bytes: rest("bytes") } : null;
}

/** Nodes end a long key with a hash, which is no part of its prefix. */
const keyCell = (row: Key, choose: Choose) =>
    row.key ? (
        <button type="button" onClick={() => choose(row.key!.replace(/…[0-9a-f]{8}$/, ""))}>
            <code>{row.key}</code>
        </button>
    ) : (
        <code>{row.keyBase64 ? labelOf(rawOf(row)) : "–"}</code>
    );

const clientCell = (client: Client) => (
    <>
        <bdi title={client.name}>
            {client.name?.startsWith("Mozilla/") ? "A browser, such as this console" : client.name}
        </bdi>{" "}
        <small>
            {client.user && `${client.user} · `}
            {client.protocol} · {client.address}
            {client.forwardedFor && ` for ${client.forwardedFor}`}
        </small>
    </>
);

const commandCell = (slow: Slow) => (
    <>
        <code>{slow.command}</code> <bdi>{slow.scriptTitle}</bdi>{" "}
        <small>
            {slow.script} {slow.batch > 1 && `(batch of ${slow.batch})`} {slow.limit && `refused: ${slow.limit}`}
        </small>
    </>
);
