// What the cluster does and did, second by second.

import { useState } from "preact/hooks";
import { Chart, type Line } from "../chart";
import type { Numbers, Replica, Sample } from "../contract";
import { byName, bytes, compact, count, latency, percent } from "../format";
import { Choice, Explain } from "../parts";
import { history, useKnown } from "../store";
import { BarCell, Table } from "../table";
import { Accounts } from "./memory";

/** Null is a gap, such as a second without writes. */
type Curve = [string, (s: Sample) => number | null];

interface Measure {
    title: string;
    about: string;
    format: (n: number | null | undefined) => string;
    of: Curve[];
}

const groups: Record<string, Measure[]> = {
    "What clients see": [
        {
            title: "Requests per second",
            about: "Answered by the nodes' replicas.",
            format: compact,
            of: [
                ["reads", s => s.reads],
                ["writes", s => s.writes],
            ],
        },
        {
            title: "Errors per second",
            about: "Requests that the cluster failed to serve.",
            format: count,
            of: [["errors", s => s.errors]],
        },
        {
            title: "Write latency",
            about: "Time from receiving a request to responding.",
            format: latency,
            of: [
                ["p50", s => s.writeP50 || null],
                ["p99", s => s.writeP99 || null],
            ],
        },
        {
            title: "Read latency",
            about: "Time from receiving a request to responding.",
            format: latency,
            of: [
                ["p50", s => s.readP50 || null],
                ["p99", s => s.readP99 || null],
            ],
        },
    ],
    "What can make it slow": [
        {
            title: "CPU load",
            about: "Load of the busiest node, and of its machine including all other programs.",
            format: percent,
            of: [
                ["machine", s => s.machineLoad],
                ["node", s => s.load],
            ],
        },
        {
            title: "Log sync",
            about: "The slowest fsync in each second. Writes wait for these fsyncs.",
            format: latency,
            of: [["sync", s => s.sync]],
        },
        {
            title: "Cache hits per second",
            about: "A cache miss has to read from disk.",
            format: compact,
            of: [
                ["hits", s => s.cacheHits],
                ["misses", s => s.cacheMisses],
            ],
        },
        {
            title: "Requests in flight",
            about: "If this number stays high, the cluster is not keeping up.",
            format: compact,
            of: [["requests", s => s.underWay]],
        },
        {
            title: "Send queues",
            about: "Bytes waiting to be sent to other nodes.",
            format: bytes,
            of: [["bytes", s => s.queuedBytes]],
        },
        {
            title: "Checkpoint lag",
            about: "Changes not yet checkpointed. If this stays high, writes wait for the disk.",
            format: bytes,
            of: [["unwritten", s => s.unwritten]],
        },
    ],
    "What can fill up": [
        {
            title: "Memory",
            about: "Resident memory (RSS) of the processes, and how much of it holds data.",
            format: bytes,
            of: [
                ["RAM", s => s.memoryResident],
                ["data", s => s.memoryUsed],
                ["cache", s => s.memoryCache],
            ],
        },
        {
            title: "Disk",
            about: "Size of the data directories, and of the record files in them.",
            format: bytes,
            of: [
                ["records", s => s.recordsOnDisk],
                ["all", s => s.diskUsed],
            ],
        },
        {
            title: "Free disk space",
            about: "Free space on the fullest disk.",
            format: bytes,
            of: [["free", s => s.diskFree || null]],
        },
        {
            title: "Keys",
            about: "Stored records. A node's count includes all its replicas.",
            format: compact,
            of: [["keys", s => s.keys]],
        },
    ],
};

const ranges = [
    ["2", "2 min"],
    ["15", "15 min"],
    ["60", "1 hour"],
] as const;
const most = 8;

export function MetricsView() {
    const nodes = (useKnown("cluster")?.nodes ?? []).map(node => node.id).sort(byName);
    const numbers = useKnown("numbers");
    useKnown("past");
    const replicas = useKnown("replicas") ?? [];
    const [minutes, setMinutes] = useState<(typeof ranges)[number][0]>("2");
    const [mode, setMode] = useState<"total" | "nodes" | "two">("total");
    const [pair, setPair] = useState<string[]>([]);
    const [paused, setPaused] = useState<Numbers[] | null>(null);

    const all = paused ?? history;
    const newest = all.at(-1)?.time ?? 0;
    const moments = all.filter(moment => moment.time >= newest - Number(minutes) * 60_000);
    const two = [pair[0] ?? nodes[0], pair[1] ?? nodes[1] ?? nodes[0]].filter(node => node !== undefined);
    const busiest = nodes
        .toSorted((a, b) => busy(numbers, b) - busy(numbers, a))
        .slice(0, most)
        .sort(byName);
    const chosen = mode === "two" ? [...new Set(two)] : busiest;
    const linesOf = (of: Curve[]): Line[] =>
        mode === "total"
            ? of.map(([name, value]) => ({ name, value: m => value(m.total) }))
            : chosen.flatMap(node =>
                  (mode === "two" ? of : of.slice(-1)).map(([name, value]) => ({
                      name: of.length > 1 ? `${node} ${name}` : node,
                      value: (m: Numbers) => (m.nodes[node] ? value(m.nodes[node]) : null),
                  })),
              );
    return (
        <>
            <Explain>
                Each node records its metrics every second and keeps them for an hour. p50 is the median latency, and
                p99 is the 99th percentile. Point at a chart to see the values of all charts at that moment.
            </Explain>
            <div class="tools">
                <Choice
                    label="Nodes to show"
                    value={mode}
                    onChange={setMode}
                    options={[
                        ["total", "Whole cluster"],
                        ["nodes", "Each node"],
                        ["two", "Compare two"],
                    ]}
                />
                {mode === "two" &&
                    two.map((node, i) => (
                        <select
                            key={i}
                            aria-label={`Node ${i + 1} to compare`}
                            value={node}
                            onChange={e => setPair(two.with(i, e.currentTarget.value))}>
                            {nodes.map(id => (
                                <option key={id}>{id}</option>
                            ))}
                        </select>
                    ))}
                <Choice label="Time range" value={minutes} onChange={setMinutes} options={ranges} />
                <button type="button" aria-pressed={!!paused} onClick={() => setPaused(paused ? null : [...history])}>
                    {paused ? "Resume" : "Pause"}
                </button>
            </div>
            {mode === "nodes" && nodes.length > most && (
                <p class="quiet">
                    Showing the {most} busiest of {nodes.length} nodes. To see another node, choose “Compare two”.
                </p>
            )}
            {Object.entries(groups).map(([heading, measures]) => (
                <section key={heading}>
                    <h2>{heading}</h2>
                    <div class="charts">
                        {measures.map(({ of, ...chart }) => (
                            <Chart key={chart.title} {...chart} moments={moments} lines={linesOf(of)} />
                        ))}
                    </div>
                </section>
            ))}
            <div class="columns">
                <Load
                    of="Node"
                    rows={nodes.map(node => {
                        const now = numbers?.nodes[node];
                        return { name: node, keys: now?.keys ?? null, requests: now ? now.reads + now.writes : null };
                    })}
                />
                <Load of="Shard" rows={perShard(replicas)} />
            </div>
            <Accounts />
        </>
    );
}

const busy = (numbers: Numbers | undefined, node: string): number => {
    const now = numbers?.nodes[node];
    return now ? now.reads + now.writes : 0;
};

interface LoadRow {
    name: string;
    keys: number | null;
    requests: number | null;
}

function perShard(replicas: Replica[]): LoadRow[] {
    return [...Map.groupBy(replicas, replica => replica.shard)]
        .sort(([a], [b]) => a - b)
        .map(([shard, all]) => ({
            name: `shard ${shard}`,
            keys: Math.max(...all.map(replica => replica.keys)),
            requests: all.reduce((sum, replica) => sum + replica.reads + replica.writes, 0),
        }));
}

/** Keys and requests as bars, so that an uneven spread stands out. */
function Load(props: { of: string; rows: LoadRow[] }) {
    const mostKeys = Math.max(1, ...props.rows.map(row => row.keys ?? 0));
    const mostRequests = Math.max(1, ...props.rows.map(row => row.requests ?? 0));
    return (
        <section>
            <h2>By {props.of.toLowerCase()}</h2>
            <Table
                label={`Keys and requests by ${props.of.toLowerCase()}`}
                class="tall"
                columns={{ [props.of]: "text", Keys: "number", "Requests/s": "number" }}>
                {props.rows.map(row => (
                    <tr key={row.name}>
                        <th scope="row" class="wraps">
                            {row.name}
                        </th>
                        <BarCell part={(row.keys ?? 0) / mostKeys}>{compact(row.keys)}</BarCell>
                        <BarCell part={(row.requests ?? 0) / mostRequests}>{compact(row.requests)}</BarCell>
                    </tr>
                ))}
            </Table>
        </section>
    );
}
