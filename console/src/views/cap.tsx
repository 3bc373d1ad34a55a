// What each replication mode promises and risks, and a switch between them with its effect measured.

import { useEffect, useState } from "preact/hooks";
import { Act } from "../actions";
import { send } from "../calls";
import { Chart } from "../chart";
import type { Mode, ModeChoice, Numbers, Sample } from "../contract";
import { clock, latency, plural } from "../format";
import { PartitionDrawing } from "../partition-drawing";
import { Explain, Mark } from "../parts";
import { history, useKnown } from "../store";
import { Table } from "../table";

export function CapView() {
    const shards = useKnown("cluster")?.shards ?? [];
    // What a mode does now depends on the shards and on who is there.
    const state = shards.map(shard => `${shard.mode} ${shard.isOpen} ${shard.voters} ${shard.inSync}`).join();
    const [choices, setChoices] = useState<ModeChoice[]>([]);
    const [problem, setProblem] = useState<string | null>(null);
    const [chosen, setChosen] = useState<Mode | null>(null);
    const alive = useKnown("cluster")
        ?.nodes.filter(node => node.alive)
        .map(node => node.id)
        .join();
    useEffect(() => {
        void send<ModeChoice[]>({ method: "GET", path: "/console/modes" }).then(answer => {
            setProblem(answer.problem);
            if (answer.ok) {
                setChoices(answer.body);
            }
        });
    }, [state, alive]);

    const choice = choices.find(c => c.mode === chosen) ?? choices.find(c => c.isCurrent);
    if (!choice) {
        return <p class={problem ? "bad" : "empty"}>{problem ?? "Loading the modes."}</p>;
    }

    const done = shards.filter(shard => shard.mode === choice.mode).length;
    const isDone = done === shards.length;
    const stopped = shards.filter(shard => shard.spare < 0).length;
    return (
        <>
            <Explain>
                During a network partition, a cluster must choose between consistency and availability. A CP mode stays
                consistent, and rejects requests that it cannot answer correctly. An AP mode stays available, but the
                two sides may diverge for a while. You can switch modes while clients read and write.
            </Explain>
            <div role="radiogroup" aria-label="Replication mode">
                <Table
                    label="Table of modes"
                    class="modes"
                    columns={{ Mode: "text", CAP: "text", Promises: "text", Risks: "text" }}>
                    {choices.map(c => (
                        <tr key={c.mode} class={c === choice ? "marked" : ""}>
                            <th scope="row">
                                <label class="check">
                                    <input
                                        type="radio"
                                        name="mode"
                                        checked={c === choice}
                                        onChange={() => setChosen(c.mode)}
                                    />
                                    {c.mode} {c.isCurrent && <span class="tag">in use</span>}
                                </label>
                            </th>
                            <td>
                                <span class={`tag ${c.cap}`}>{c.cap}</span>
                            </td>
                            <td class="wraps">{c.promise}</td>
                            <td class="wraps">{c.risk}</td>
                        </tr>
                    ))}
                </Table>
            </div>
            <div class="columns">
                <section>
                    <h2>If one node is partitioned in {choice.mode} mode</h2>
                    <PartitionDrawing mode={choice.mode} />
                </section>
                <section>
                    <h2>What to expect in this cluster</h2>
                    <p>{choice.expect}</p>
                    {choice.now.map(effect => (
                        <p key={effect}>
                            <Mark level="warning" /> {effect}
                        </p>
                    ))}
                    <div role="status">
                        {isDone ? (
                            <p>
                                <Mark level={stopped ? "bad" : "good"} /> Every shard is in mode {choice.mode}
                                {stopped > 0 && `, and ${plural(stopped, "shard")} cannot accept writes`}.
                            </p>
                        ) : (
                            <p>
                                {done} of {plural(shards.length, "shard")} in mode {choice.mode}.
                            </p>
                        )}
                        <progress value={done} max={shards.length} aria-label={`Shards in mode ${choice.mode}`} />
                    </div>
                    <div class="buttons">
                        <Act
                            disabled={isDone}
                            label={`Apply ${choice.mode}`}
                            deed={{
                                name: `Switch every shard to ${choice.mode}`,
                                effect:
                                    choice.now.join(" ") || "Clients can keep reading and writing during the switch.",
                                call: {
                                    method: "PUT",
                                    path: "/config/mode",
                                    body: JSON.stringify({ mode: choice.mode, shards: "all" }),
                                    headers: { "Content-Type": "application/json" },
                                },
                                command: choice.command,
                            }}
                        />
                    </div>
                </section>
            </div>
            <Measured />
        </>
    );
}

/** A minute before the last switch and what came after it. */
function Measured() {
    useKnown("numbers");
    const switches = (useKnown("timeline") ?? []).filter(incident => incident.kind === "mode");
    const last = switches.at(-1);
    // Shards switch one after the other.
    const together = switches.filter(incident => last && incident.time > last.time - 10_000);
    const others = new Set(together.map(incident => incident.shard)).size - 1;
    const begun = together[0]?.time ?? 0;
    const from = last ? begun - 60_000 : (history.at(-1)?.time ?? 0) - 120_000;
    const moments = history.filter(moment => moment.time >= from);
    const before = moments.filter(moment => moment.time < begun);
    const after = last ? moments.filter(moment => moment.time >= last.time + 1000) : moments;
    const rows: [string, (m: Numbers[]) => string][] = [
        ["Write latency, p50", m => latency(median(m, s => s.writeP50))],
        ["Write latency, p99", m => latency(median(m, s => s.writeP99))],
        ["Read latency, p50", m => latency(median(m, s => s.readP50))],
        ["Requests answered", answered],
    ];
    return (
        <section>
            <h2>Measured{last && `: before and after ${clock(last.time)}`}</h2>
            <p class="quiet">
                {last
                    ? `${last.text}${others > 0 ? ` ${plural(others, "other shard")} switched too.` : ""}`
                    : "The mode has not changed in the last hour. These are the current figures."}
            </p>
            <div class="measured">
                <table>
                    <thead>
                        <tr>
                            <td />
                            {last && <th class="number">Before</th>}
                            <th class="number">{last ? "After" : "Now"}</th>
                        </tr>
                    </thead>
                    <tbody>
                        {rows.map(([name, value]) => (
                            <tr key={name}>
                                <th scope="row">{name}</th>
                                {last && <td class="number">{value(before)}</td>}
                                <td class="number">{value(after)}</td>
                            </tr>
                        ))}
                    </tbody>
                </table>
                <Chart
                    title="Write latency"
                    moments={moments}
                    format={latency}
                    marks={last ? [last.time] : []}
                    lines={[
                        { name: "p50", value: m => m.total.writeP50 || null },
                        { name: "p99", value: m => m.total.writeP99 || null },
                    ]}
                />
            </div>
        </section>
    );
}

function median(moments: Numbers[], value: (sample: Sample) => number): number {
    const values = moments
        .map(moment => value(moment.total))
        .filter(v => v > 0)
        .sort((a, b) => a - b);
    return values[values.length >> 1] ?? 0;
}

function answered(moments: Numbers[]): string {
    const sum = (value: (sample: Sample) => number) => moments.reduce((n, moment) => n + value(moment.total), 0);
    const [good, bad] = [sum(s => s.reads + s.writes), sum(s => s.errors)];
    return good + bad > 0 ? `${(Math.floor((100_000 * good) / (good + bad)) / 1000).toFixed(3)} %` : "–";
}
