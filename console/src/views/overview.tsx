// Is the cluster healthy, does it survive one more failure, and what is to be done?
import type { Cluster, Node, Sample, Shard } from "../contract";
import { byName, bytes, compact, latency, margin, percent, plural } from "../format";
import { Command, Explain, Mark } from "../parts";
import { Quotas } from "../quotas";
import { useKnown } from "../store";
import { BarCell, Table } from "../table";
import { Tiles } from "../tiles";
import { Transfers } from "../transfers";
import { Zones } from "../zones";

export function OverviewView() {
    const cluster = useKnown("cluster");
    const numbers = useKnown("numbers");
    const lab = useKnown("hello")?.lab;
    if (!cluster) {
        return <p class="empty">Waiting for the state of the cluster.</p>;
    }

    return (
        <>
            <section class={`hero ${cluster.health.level}`} aria-label="Health">
                <Mark level={cluster.health.level} />
                <div>
                    <p class="sentence">{cluster.health.sentence}</p>
                    <Margins shards={cluster.shards} />
                </div>
            </section>
            {cluster.warnings.length > 0 && (
                <ul class="warnings" aria-label="Warnings">
                    {cluster.warnings.map((warning, i) => (
                        <Warning key={warning.check ?? i} warning={warning} />
                    ))}
                </ul>
            )}
            {numbers && <Tiles numbers={numbers} cluster={cluster} />}
            <Nodes />
            <Transfers shards={cluster.shards} />
            {cluster.hasQuotas && <Quotas />}
            <Zones cluster={cluster} />
            <Explain>
                Flotilla splits its keys among shards: <a href="#/ring">see where a key lives</a>. Each shard is
                replicated to several nodes, which agree on every write using Raft:{" "}
                <a href="#/shards">watch their logs</a>. During a network partition, a cluster must give up either
                consistency or availability: <a href="#/cap">choose which</a>.
                {lab && (
                    <>
                        {" "}
                        Then <a href="#/chaos">break a node</a> and see that nothing is lost.
                    </>
                )}
            </Explain>
        </>
    );
}

/** A command that can't be undone is folded away behind a read-only diagnostic command. */
function Warning({ warning }: { warning: Cluster["warnings"][number] }) {
    const command = warning.command && <Command text={warning.command} />;
    return (
        <li>
            <Mark level={warning.level} />
            <div>
                <p>{warning.text}</p>
                {warning.check ? (
                    <>
                        <p class="quiet">Diagnose first, with this read-only command:</p>
                        <Command text={warning.check} />
                        <details>
                            <summary>Last resort</summary>
                            {command}
                        </details>
                    </>
                ) : (
                    command
                )}
            </div>
        </li>
    );
}

/** How many more nodes the shards may lose. */
function Margins(props: { shards: Shard[] }) {
    const groups = Map.groupBy(
        props.shards.filter(s => s.state !== "retired"),
        shard => shard.spare,
    );
    const words = [...groups]
        .sort(([a], [b]) => a - b)
        .map(([spare, shards]) => `${plural(shards.length, "shard")} ${margin(spare)}`);
    return <p class="quiet">{words.join(", ")}.</p>;
}

function Nodes() {
    const nodes = useKnown("cluster")!.nodes.toSorted((a, b) => byName(a.id, b.id));
    const numbers = useKnown("numbers")?.nodes ?? {};
    return (
        <section aria-label="Nodes">
            <h2>Nodes</h2>
            <Table
                label="Table of nodes"
                columns={{
                    Node: "text",
                    State: "text",
                    Leads: "number",
                    "Requests/s": "number",
                    "Write p99": "number",
                    "Log sync": "number",
                    CPU: "number",
                    RAM: "number",
                    "Disk free": "number",
                }}>
                {nodes.map(node => (
                    <NodeRow key={node.id} node={node} now={node.alive ? numbers[node.id] : undefined} />
                ))}
            </Table>
        </section>
    );
}

function NodeRow({ node, now }: { node: Node; now: Sample | undefined }) {
    return (
        <tr class={node.alive ? "" : "down"}>
            <th scope="row" class="wraps" aria-label={node.id}>
                {node.id}
                <small>
                    {node.http} {node.release && `· ${node.release}`}
                </small>
            </th>
            <td>
                <Mark level={node.alive ? "good" : "bad"} /> {node.alive ? "up" : "does not answer"}
            </td>
            <td class="number">
                {node.leads} of {node.replicas}
            </td>
            <td class="number">{compact(now && now.reads + now.writes)}</td>
            <td class="number">{latency(now?.writeP99)}</td>
            <td class="number">{latency(now?.sync)}</td>
            <BarCell part={(now?.load ?? 0) / 100}>{percent(now?.load)}</BarCell>
            <td class="number">{bytes(now?.memoryResident || null)}</td>
            <td class="number">{bytes(now?.diskFree)}</td>
        </tr>
    );
}
