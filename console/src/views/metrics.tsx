// What the cluster does and did, second by second.
import { useState } from "preact/hooks";
import { Chart, type Line } from "../chart";
import type { Numbers, Replica, Sample } from "../contract";
import { byName, bytes, compact, count, latency, plural } from "../format";
import { Choice, Explain } from "../parts";
import { history, useKnown } from "../store";
import { Accounts } from "./memory";

/** Its value is undefined in a second without such calls: the line then goes straight on to the next one. Null is a gap. */
type Curve = [string, (s: Sample) => number | null | undefined];

const charts: {
    title: string;
    about: string;
    format: (n: number | null | undefined) => string;
    of: Curve[];
}[] = [
    {
        title: "Calls a second",
        about: "Answered by the nodes' replicas.",
        format: compact,
        of: [
            ["reads", s => s.reads],
            ["writes", s => s.writes],
        ],
    },
    {
        title: "Write latency",
        about: "From a call's arrival to its answer.",
        format: latency,
        of: [
            ["p50", s => s.writeP50 || undefined],
            ["p99", s => s.writeP99 || undefined],
        ],
    },
    {
        title: "Read latency",
        about: "From a call's arrival to its answer.",
        format: latency,
        of: [
            ["p50", s => s.readP50 || undefined],
            ["p99", s => s.readP99 || undefined],
        ],
    },
    {
        title: "Keys",
        about: "Records held; a node counts its replicas' too.",
        format: compact,
        of: [["keys", s => s.keys]],
    },
    {
        title: "Log sync",
        about: "Longest in each second. It bounds the latency of writes.",
        format: latency,
        of: [["sync", s => s.sync]],
    },
    {
        title: "Calls under way",
        about: "If it grows and stays, the cluster is behind.",
        format: compact,
        of: [["calls", s => s.underWay]],
    },
    {
        title: "Waiting for other nodes",
        about: "Bytes in the queues between nodes.",
        format: bytes,
        of: [["bytes", s => s.queuedBytes]],
    },
    {
        title: "Errors a second",
        about: "Calls that the cluster failed to serve.",
        format: count,
        of: [["errors", s => s.errors]],
    },
    {
        title: "Memory",
        about: "What the processes have in RAM, and what their data takes of it.",
        format: bytes,
        of: [
            ["RAM", s => s.memoryResident],
            ["data", s => s.memoryUsed],
            ["cache", s => s.memoryCache],
        ],
    },
    {
        title: "Cache hits a second",
        about: "Reads that found their records in memory, and those that waited for the disk.",
        format: count,
        of: [
            ["hits", s => s.cacheHits],
            ["misses", s => s.cacheMisses],
        ],
    },
    {
        title: "Records on disk",
        about: "The size of their files, without the log.",
        format: bytes,
        of: [["files", s => s.recordsOnDisk]],
    },
    {
        title: "Checkpoint lag",
        about: "Changes that are only in the log and in memory. If they stay high, writes wait for the disk.",
        format: bytes,
        of: [["unwritten", s => s.unwritten]],
    },
];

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
                Each node counts its own calls every second and keeps an hour of them. p50 is the time within which half
                of all calls are answered, p99 the time for 99 of 100. Point at a chart to read all of them at the same
                moment.
            </Explain>
            <div class="tools">
                <Choice
                    label="Whose numbers"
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
                <Choice label="How far back" value={minutes} onChange={setMinutes} options={ranges} />
                <button type="button" aria-pressed={!!paused} onClick={() => setPaused(paused ? null : [...history])}>
                    {paused ? "Go on" : "Pause"}
                </button>
            </div>
            {mode === "nodes" && nodes.length > most && (
                <p class="quiet">
                    The {most} busiest of {nodes.length} nodes. Compare two to see any other.
                </p>
            )}
            <div class="charts">
                {charts.map(chart => (
                    <Chart
                        key={chart.title}
                        title={chart.title}
                        about={chart.about}
                        format={chart.format}
                        moments={moments}
                        lines={linesOf(chart.of)}
                    />
                ))}
            </div>
            <div class="columns">
                <Load
                    title="By node"
                    rows={nodes.map(node => {
                        const now = numbers?.nodes[node];
                        return { name: node, keys: now?.keys ?? null, calls: now ? now.reads + now.writes : null };
                    })}
                />
                <Load title="By shard" rows={perShard(replicas)} />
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
    calls: number | null;
}

function perShard(replicas: Replica[]): LoadRow[] {
    return [...Map.groupBy(replicas, replica => replica.shard)]
        .sort(([a], [b]) => a - b)
        .map(([shard, all]) => ({
            name: `shard ${shard}`,
            keys: Math.max(...all.map(replica => replica.keys)),
            calls: all.reduce((sum, replica) => sum + replica.reads + replica.writes, 0),
        }));
}

/** Keys and calls as bars, so that an uneven spread stands out. */
function Load(props: { title: string; rows: LoadRow[] }) {
    const mostKeys = Math.max(1, ...props.rows.map(row => row.keys ?? 0));
    const mostCalls = Math.max(1, ...props.rows.map(row => row.calls ?? 0));
    const bar = (value: number | null, of: number) => (
        <td class="number bar">
            <span style={{ width: `${(100 * (value ?? 0)) / of}%` }} />
            {compact(value)}
        </td>
    );
    return (
        <section>
            <h2>{props.title}</h2>
            <div
                class="scroll tall"
                tabIndex={0}
                role="region"
                aria-label={`Keys and calls, ${props.title.toLowerCase()}`}>
                <table>
                    <thead>
                        <tr>
                            <th>{plural(props.rows.length, "row")}</th>
                            <th class="number">Keys</th>
                            <th class="number">Calls/s</th>
                        </tr>
                    </thead>
                    <tbody>
                        {props.rows.map(row => (
                            <tr key={row.name}>
                                <th scope="row">{row.name}</th>
                                {bar(row.keys, mostKeys)}
                                {bar(row.calls, mostCalls)}
                            </tr>
                        ))}
                    </tbody>
                </table>
            </div>
        </section>
    );
}
