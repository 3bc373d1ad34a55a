// One shard: the logs of its replicas side by side, and what an operator can do with it.

import { useState } from "preact/hooks";
import { Act, type Deed } from "./actions";
import { flotilla } from "./calls";
import type { Node, Replica, Shard } from "./contract";
import { byName, bytes, compact, count, margin, plural } from "./format";
import { Mark } from "./parts";
import { lagOf } from "./store";
import { Table } from "./table";

export function ShardPanel(props: { shard: Shard; nodes: Node[]; replicas: Replica[] }) {
    const { shard, nodes, replicas } = props;
    const members = [...shard.voters, ...shard.learners].sort(byName);
    return (
        <section class="panel" aria-label={`Shard ${shard.shard}`}>
            <div class="panel-head">
                <h2>Shard {shard.shard}</h2>
                <p>
                    <Mark level={shard.spare < 0 ? "bad" : shard.spare === 0 ? "warning" : "good"} />{" "}
                    {margin(shard.spare)}
                    {" · "}mode {shard.mode} · term {count(shard.term)} · {plural(shard.slots, "slot")}
                </p>
                <a class="close" href="#/shards">
                    Close
                </a>
            </div>
            <Table
                label={`Replicas of shard ${shard.shard}`}
                columns={{
                    Replica: "text",
                    Role: "text",
                    Term: "number",
                    Log: "text",
                    Commit: "number",
                    Applied: "number",
                    Lag: "number",
                    Snapshot: "number",
                    Keys: "number",
                    Bytes: "number",
                    "Reads/s": "number",
                    "Writes/s": "number",
                }}>
                {members.map(id => {
                    const replica = replicas.find(r => r.node === id);
                    const isUp = nodes.find(node => node.id === id)?.alive;
                    if (!replica || !isUp) {
                        return (
                            <tr key={id} class="down">
                                <th scope="row">{id}</th>
                                <td colSpan={11}>does not answer</td>
                            </tr>
                        );
                    }

                    return (
                        <tr key={id}>
                            <th scope="row">{id}</th>
                            <td>
                                <span key={replica.role} class={`replica ${replica.role}`}>
                                    {replica.role}
                                </span>
                            </td>
                            <td class="number">{count(replica.term)}</td>
                            <td class="wraps">
                                <Log replica={replica} />
                            </td>
                            <td class="number">{count(replica.commit)}</td>
                            <td class="number">{count(replica.applied)}</td>
                            <td class="number">{count(lagOf(replica))}</td>
                            <td class="number">{count(replica.snapshot)}</td>
                            <td class="number">{compact(replica.keys)}</td>
                            <td class="number">{bytes(replica.bytes)}</td>
                            <td class="number">{compact(replica.reads)}</td>
                            <td class="number">{compact(replica.writes)}</td>
                        </tr>
                    );
                })}
            </Table>
            <p class="quiet legend">
                The newest log entries: <Key state="written" /> written, <Key state="committed" /> committed (a majority
                has it on disk), <Key state="applied" /> applied (reads see it).
            </p>
            <Operations shard={shard} nodes={nodes} members={members} />
        </section>
    );
}

const Key = (props: { state: string }) => (
    <span class="log" aria-hidden="true">
        <span class={props.state} />
    </span>
);

/** The newest entries of a log as cells: applied ones full, written ones outlined, missing ones faint. */
function Log(props: { replica: Replica }) {
    const { replica } = props;
    const cells = 16;
    const newest = Math.max(replica.lastLog, replica.applied + lagOf(replica));
    // If much is under way, a cell stands for several entries.
    const step = Math.max(1, Math.ceil((newest - replica.applied) / (cells / 2)));
    return (
        <span
            class="log"
            role="img"
            aria-label={`applied to ${replica.applied}, committed to ${replica.commit}, written to ${replica.lastLog}`}>
            {Array.from({ length: cells }, (_, i) => {
                const index = newest - (cells - 1 - i) * step;
                const state =
                    index <= replica.applied
                        ? "applied"
                        : index <= replica.commit
                          ? "committed"
                          : index <= replica.lastLog
                            ? "written"
                            : "";
                return <span key={index} class={state} />;
            })}
        </span>
    );
}

function Operations(props: { shard: Shard; nodes: Node[]; members: string[] }) {
    const { shard, nodes, members } = props;
    const others = shard.voters.filter(id => id !== shard.leader && nodes.some(node => node.id === id && node.alive));
    const outside = nodes.filter(node => node.alive && !members.includes(node.id)).map(node => node.id);
    const id = shard.shard;
    const rpc = (node: string) => nodes.find(n => n.id === node)?.rpc;
    const post = (path: string, node: string) => ({
        method: "POST" as const,
        path,
        body: `shard=${id}&nodeid=${encodeURIComponent(node)}`,
    });
    return (
        <div class="operations">
            <WithNode
                label="Transfer leadership"
                prefix="to"
                nodes={others}
                deed={node => ({
                    name: `Make ${node} the leader of shard ${id}`,
                    effect: `The leader brings ${node} up to date and transfers leadership to it. Requests wait for a few milliseconds, but do not fail.`,
                    call: post("/raft/transfer", node),
                    command: flotilla("transfer-leader", String(id), node),
                })}
            />
            <WithNode
                label="Add a replica"
                prefix="on"
                nodes={outside}
                deed={node => ({
                    name: `Add ${node} to shard ${id}`,
                    effect: `${node} gets a replica of the shard, which becomes a voter once it has caught up.`,
                    call: post("/raft/join", node),
                    command: rpc(node) ? flotilla(`add-node --shard ${id}`, node, rpc(node)!) : null,
                })}
            />
            <WithNode
                label="Remove a replica"
                prefix="from"
                nodes={members}
                deed={node => ({
                    name: `Remove ${node} from shard ${id}`,
                    effect: `The replica on ${node} is removed. With fewer voters, the shard tolerates fewer failures.`,
                    call: post("/raft/leave", node),
                    command: flotilla(`remove-node --shard ${id}`, node),
                    isDangerous: true,
                })}
            />
            <Act
                label="Take a snapshot"
                deed={{
                    name: `Take a snapshot of shard ${id}`,
                    effect: "The leader writes its state to a file, so that its log can be truncated. Clients are not affected.",
                    call: { method: "POST", path: "/raft/snapshot", body: `shard=${id}` },
                    command: `flotilla snapshot ${id}`,
                }}
            />
        </div>
    );
}

function WithNode(props: { label: string; prefix: string; nodes: string[]; deed: (node: string) => Deed }) {
    const [chosen, setChosen] = useState("");
    const node = props.nodes.includes(chosen) ? chosen : props.nodes[0];
    return (
        <span class="pair">
            {node ? (
                <Act label={`${props.label} ${props.prefix}`} deed={props.deed(node)} />
            ) : (
                <button type="button" disabled>
                    {props.label}
                </button>
            )}
            {node && (
                <select
                    aria-label={`${props.label} ${props.prefix}`}
                    value={node}
                    onChange={e => setChosen(e.currentTarget.value)}>
                    {props.nodes.map(id => (
                        <option key={id}>{id}</option>
                    ))}
                </select>
            )}
        </span>
    );
}
