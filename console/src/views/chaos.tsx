// Break nodes by a click while clients count, and see that no increment is lost. Only in `flotilla dev`.
import { useEffect, useState } from "preact/hooks";
import { askLab, curl, send, urlInLab } from "../calls";
import { ofShard } from "../colours";
import type { Lab } from "../contract";
import { follow } from "../events";
import { clock, count, pause, plural } from "../format";
import { Command, Explain, Mark, Spark } from "../parts";
import { learn, useKnown } from "../store";

type Node = Lab["nodes"][number];

const states: Record<Node["state"], string> = {
    running: "running",
    paused: "paused: it hangs, and its connections stay open",
    dead: "killed",
    starting: "starting",
    "cut-off": "partitioned from the other nodes",
};

/** What can be done to a node in each state: the route, and the word on the button. */
const deeds: Record<Node["state"], [string, string][]> = {
    running: [
        ["kill", "Kill"],
        ["pause", "Pause"],
        ["cut", "Partition"],
    ],
    paused: [
        ["resume", "Resume"],
        ["kill", "Kill"],
    ],
    dead: [["restart", "Restart"]],
    starting: [["kill", "Kill"]],
    "cut-off": [
        ["heal", "Reconnect"],
        ["kill", "Kill"],
    ],
};

export function ChaosView() {
    const hello = useKnown("hello");
    const host = hello?.readOnly ? null : hello?.lab;
    const lab = useKnown("lab");
    const cluster = useKnown("cluster");
    const incidents = (useKnown("timeline") ?? []).slice(-6).reverse();
    const [last, setLast] = useState<{ line: string; problem: string | null } | null>(null);
    useEffect(() => listen(host), [host]);

    if (!host) {
        return (
            <p class="notice">
                The chaos lab breaks nodes on purpose. It exists only in a cluster started by <code>flotilla dev</code>,
                and only for users who have permission to change the cluster. {hello?.readOnly}
            </p>
        );
    }

    const act = async (path: string) => {
        const call = { method: "POST", path } as const;
        const answer = await send(call, host);
        setLast({ line: curl(call, host), problem: answer.problem });
    };
    return (
        <>
            <Explain>
                Start some clients, which each increment a counter in a loop. Then kill the node that leads the most
                shards. Writes pause during the leader election, and then resume. In the end the counters show exactly
                as many increments as were acknowledged.
            </Explain>
            {!lab ? (
                <p class="empty">Waiting for the lab.</p>
            ) : (
                <>
                    <Counters lab={lab} onClients={n => act(`/lab/clients?count=${n}`)} />
                    <section class="lab" aria-label="Nodes">
                        {lab.nodes.map(node => {
                            const led = cluster?.shards.filter(shard => shard.leader === node.id) ?? [];
                            return (
                                <div key={node.id} class={`card ${node.state}`}>
                                    <h2>
                                        <Mark
                                            level={
                                                node.state === "running"
                                                    ? "good"
                                                    : node.state === "dead"
                                                      ? "bad"
                                                      : "warning"
                                            }
                                        />{" "}
                                        {node.id}
                                    </h2>
                                    <p>{states[node.state]}</p>
                                    <p class="quiet">
                                        {node.zone && `in zone ${node.zone}, `}leads {plural(led.length, "shard")}
                                    </p>
                                    <p class="led">
                                        {led.slice(0, 40).map(({ shard }) => (
                                            <a
                                                key={shard}
                                                href={`#/shards/${shard}`}
                                                class="of-shard"
                                                style={ofShard(shard)}
                                                aria-label={`Shard ${shard}`}>
                                                {shard}
                                            </a>
                                        ))}
                                    </p>
                                    <div class="buttons">
                                        {deeds[node.state].map(([deed, name]) => (
                                            <button
                                                type="button"
                                                key={deed}
                                                class={deed === "kill" ? "danger" : ""}
                                                aria-label={`${name} ${node.id}`}
                                                onClick={() => act(`/lab/${deed}?node=${encodeURIComponent(node.id)}`)}>
                                                {name}
                                            </button>
                                        ))}
                                    </div>
                                </div>
                            );
                        })}
                    </section>
                    <ZoneButtons nodes={lab.nodes} onAct={act} />
                    <div role="status">
                        {last && (
                            <p class={last.problem ? "bad" : "quiet"}>{last.problem ?? "Done. Equivalent command:"}</p>
                        )}
                        {last && <Command text={last.line} />}
                    </div>
                </>
            )}
            <h2>How the cluster reacted</h2>
            {incidents.length === 0 && <p class="quiet">Nothing yet. Start the clients, then kill a node.</p>}
            <ul class="plain-list">
                {incidents.map(incident => (
                    <li key={incident.id} class="arrives">
                        <span class="time">{clock(incident.time)}</span> <Mark level={incident.level} /> {incident.text}
                        {incident.pause != null && <b> {pause(incident.pause)} without writes</b>}
                    </li>
                ))}
            </ul>
        </>
    );
}

/** A button for each zone, which partitions its nodes from the others or reconnects them. */
function ZoneButtons(props: { nodes: Node[]; onAct: (path: string) => void }) {
    const zones = Map.groupBy(
        props.nodes.filter(node => node.zone),
        node => node.zone!,
    );
    return (
        <div class="buttons">
            {[...zones].map(([zone, nodes]) => {
                const [deed, name] = nodes.some(node => node.state === "cut-off")
                    ? ["heal", "Reconnect"]
                    : ["cut", "Partition"];
                return (
                    <button
                        type="button"
                        key={zone}
                        onClick={() => props.onAct(`/lab/${deed}?zone=${encodeURIComponent(zone)}`)}>
                        {name} zone {zone}
                    </button>
                );
            })}
        </div>
    );
}

let isListening = false;
const seen: number[] = [];

/** Begins to listen to the lab, and goes on while other views are shown, so that no gap in the curve is missed. */
function listen(host: string | null | undefined): void {
    if (host && !isListening) {
        isListening = true;
        follow(urlInLab("/lab/events", host), askLab, {
            onEvent(_, data) {
                const lab = JSON.parse(data) as Lab;
                seen.push(lab.clients.acknowledged);
                seen.splice(0, seen.length - 121);
                learn("lab", lab);
            },
        });
    }
}

/** Acknowledged increments between one report of the lab and the next, for the last 120; null before the first one. */
function rates(): (number | null)[] {
    const steps = seen.slice(1).map((n, i) => (n ? Math.max(0, n - seen[i]!) : null));
    return [...Array<null>(120 - steps.length).fill(null), ...steps];
}

function Counters(props: { lab: Lab; onClients: (count: number) => void }) {
    const { clients } = props.lab;
    const { acknowledged, unclear, counted } = clients;
    const isRight = counted === null || (counted >= acknowledged && counted <= acknowledged + unclear);
    const isFirst = counted === null && !clients.count;
    const verdict =
        counted === null
            ? !isFirst
                ? "Reading the counters."
                : "To begin, start some clients. Each client increments a counter in a loop."
            : !isRight
              ? "The counts differ. Please report this as a bug."
              : counted === acknowledged
                ? "The counts match: no increment was lost or counted twice."
                : `The counts match, except for ${plural(counted - acknowledged, "increment")} whose response was lost.`;
    return (
        <section class="counters" aria-label="Increments">
            <div>
                <h2>Acknowledged</h2>
                <p class="figure">{count(acknowledged)}</p>
            </div>
            <div>
                <h2>Counted</h2>
                <p class="figure">{counted === null ? "–" : count(counted)}</p>
            </div>
            <div>
                <h2>Time without writes</h2>
                <p class="figure">{pause(clients.lastPause)}</p>
                <p class="quiet">for some client since the last click; {pause(clients.longestPause)} since the start</p>
            </div>
            <div class="verdict">
                <Spark values={rates()} />
                <p class="quiet">
                    Increments over the last minute. Where the line drops to zero, no client could write.
                </p>
            </div>
            <p class="verdict">
                {counted !== null && <Mark level={isRight ? "good" : "bad"} />} {verdict}
                {unclear > 0 &&
                    ` ${plural(unclear, "increment")} got no response and may or may not have been applied.`}
            </p>
            {clients.problem && <p class="verdict bad">{clients.problem}</p>}
            <div class="buttons">
                {[4, 16].map(n => (
                    <button
                        type="button"
                        key={n}
                        class={isFirst && n === 4 ? "primary" : ""}
                        aria-pressed={clients.count === n}
                        onClick={() => props.onClients(n)}>
                        {isFirst && "Start "}
                        {n} clients
                    </button>
                ))}
                <button type="button" disabled={!clients.count} onClick={() => props.onClients(0)}>
                    Stop the clients
                </button>
            </div>
        </section>
    );
}
