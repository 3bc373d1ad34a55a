// Which node has which replica, and how far each is.

import { useMemo, useState } from "preact/hooks";
import type { Node, Replica, Shard } from "../contract";
import { byName, bytes, compact, count, plural } from "../format";
import { Explain } from "../parts";
import { ShardPanel } from "../shard-panel";
import { lagOf, useKnown } from "../store";
import { Table } from "../table";
import { Transactions } from "../transactions";

const letters = { leader: "L", follower: "F", candidate: "C", learner: "+", removed: "–" };

export function ShardsView(props: { rest: string }) {
    const cluster = useKnown("cluster");
    const replicas = useKnown("replicas");
    useKnown("numbers"); // How far replicas lag changes each second, even if they are stalled.
    const [filter, setFilter] = useState("");
    const nodes = useMemo(() => cluster?.nodes.toSorted((a, b) => byName(a.id, b.id)) ?? [], [cluster]);
    const byShard = useMemo(() => Map.groupBy(replicas ?? [], replica => replica.shard), [replicas]);
    if (!cluster) {
        return <p class="empty">Waiting for the state of the shards.</p>;
    }

    const selected = cluster.shards.find(shard => String(shard.shard) === props.rest);
    const wanted = filter.trim().toLowerCase();
    const shown = cluster.shards.filter(
        shard =>
            !wanted ||
            String(shard.shard) === wanted ||
            shard.mode === wanted ||
            shard.voters.some(node => node.toLowerCase() === wanted),
    );
    return (
        <>
            <Explain>
                The replicas of each shard elect a leader. The leader appends every change to a log, sends it to the
                followers, and responds once a majority has it on disk. If the leader fails, the followers elect a new
                one in a new term. Select a shard to watch its logs and to move its leader.
            </Explain>
            <div class="tools">
                <input
                    type="search"
                    value={filter}
                    aria-label="Filter by shard, node or mode"
                    placeholder="Shard, node or mode"
                    onInput={event => setFilter(event.currentTarget.value)}
                />
            </div>
            {selected && (
                <ShardPanel
                    key={selected.shard}
                    shard={selected}
                    nodes={nodes}
                    replicas={byShard.get(selected.shard) ?? []}
                />
            )}
            {props.rest && !selected && <p class="notice">There is no shard {props.rest}.</p>}
            <Table
                label="Table of shards"
                class="shards tall"
                columns={{
                    Shard: "text",
                    Replicas: "text",
                    Mode: "text",
                    Term: "number",
                    Keys: "number",
                    Size: "number",
                    "Requests/s": "number",
                    Lag: "number",
                }}>
                {shown.map(shard => (
                    <Row
                        key={shard.shard}
                        shard={shard}
                        nodes={nodes}
                        replicas={byShard.get(shard.shard) ?? []}
                        isSelected={shard === selected}
                    />
                ))}
            </Table>
            <p class="quiet legend">
                <span class="replica leader">L</span> leader <span class="replica follower">F</span> follower{" "}
                <span class="replica learner">+</span> learner, being brought up to date{" "}
                <span class="replica candidate">C</span> candidate, asking for votes <span class="replica gone">?</span>{" "}
                does not answer. Lag is how many log entries the slowest replica is behind.{" "}
                {plural(shown.length, "shard")} shown.
            </p>
            <Transactions replicas={shown.map(shard => byShard.get(shard.shard) ?? [])} />
            <Databases replicas={shown.map(shard => byShard.get(shard.shard) ?? [])} />
        </>
    );
}

/** The Redis databases of some shards, by the replica of each that has applied most. */
function Databases(props: { replicas: Replica[][] }) {
    const databases = props.replicas
        .flatMap(ofShard => ofShard.toSorted((a, b) => b.applied - a.applied).slice(0, 1))
        .flatMap(replica => replica.databases.map(database => ({ ...database, shard: replica.shard })))
        .toSorted((a, b) => byName(a.name, b.name));
    if (databases.length === 0) {
        return null;
    }

    return (
        <section aria-label="Redis databases">
            <h2>Redis databases</h2>
            <Table
                label="Table of Redis databases"
                columns={{ Database: "text", Shard: "number", Keys: "number", Size: "number" }}>
                {databases.map(database => (
                    <tr key={`${database.shard} ${database.name}`}>
                        <th scope="row">{database.name}</th>
                        <td class="number">{database.shard}</td>
                        <td class="number">{compact(database.keys)}</td>
                        <td class="number">{bytes(database.bytes)}</td>
                    </tr>
                ))}
            </Table>
        </section>
    );
}

function Row(props: { shard: Shard; nodes: Node[]; replicas: Replica[]; isSelected: boolean }) {
    const { shard, nodes } = props;
    const replicas = props.replicas.filter(replica => replica.role !== "removed");
    const newest = replicas.toSorted((a, b) => b.applied - a.applied)[0];
    const members = nodes.filter(node => shard.voters.includes(node.id) || shard.learners.includes(node.id));
    return (
        <tr class={props.isSelected ? "marked" : ""}>
            <th scope="row">
                <a href={props.isSelected ? "#/shards" : `#/shards/${shard.shard}`} aria-expanded={props.isSelected}>
                    Shard {shard.shard}
                </a>
            </th>
            <td class="wraps">
                {members.map(node => (
                    <Member key={node.id} node={node} replica={replicas.find(replica => replica.node === node.id)} />
                ))}
            </td>
            <td>
                {shard.mode}
                {shard.state !== "active" && `, ${shard.state}`}
            </td>
            <td class="number">{count(shard.term)}</td>
            <td class="number">{compact(newest?.keys)}</td>
            <td class="number">{bytes(newest?.bytes)}</td>
            <td class="number">{compact(newest && replicas.reduce((sum, one) => sum + one.reads + one.writes, 0))}</td>
            <td class="number">{compact(newest && Math.max(...replicas.map(lagOf)))}</td>
        </tr>
    );
}

function Member({ node, replica }: { node: Node; replica: Replica | undefined }) {
    const role = node.alive ? replica?.role : undefined;
    return (
        <span key={role} class={`replica ${role ?? "gone"}`} title={`${node.id}: ${role ?? "does not answer"}`}>
            {node.id} {role ? letters[role] : "?"}
        </span>
    );
}
