// Which node has which replica, and how far each is.
import { useMemo, useState } from "preact/hooks";
import type { Node, Replica, Shard } from "../contract";
import { byName, bytes, compact, plural } from "../format";
import { Choice, Explain } from "../parts";
import { ShardPanel } from "../shard-panel";
import { lagOf, useKnown } from "../store";
import { Transactions } from "../transactions";

const measures = {
    role: ["Role", r => letters[r.role]],
    lag: ["Lag", r => compact(lagOf(r))],
    term: ["Term", r => compact(r.term)],
    commit: ["Commit", r => compact(r.commit)],
    applied: ["Applied", r => compact(r.applied)],
    keys: ["Keys", r => compact(r.keys)],
    bytes: ["Bytes", r => bytes(r.bytes)],
    calls: ["Calls/s", r => compact(r.reads + r.writes)],
} satisfies Record<string, [string, (replica: Replica) => string]>;

type Measure = keyof typeof measures;
const letters = { leader: "L", follower: "F", candidate: "C", learner: "+", removed: "–" };

export function ShardsView(props: { rest: string }) {
    const cluster = useKnown("cluster");
    const replicas = useKnown("replicas");
    useKnown("numbers"); // How far replicas lag changes each second, also where they stand still.
    const [measure, setMeasure] = useState<Measure>("role");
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
                Each shard's copies elect one leader. It writes every change into a log, sends it to the others, and
                answers once a majority has it on disk. If the leader dies, the others elect a new one in a new term.
                Select a shard to watch its logs and to move its leader.
            </Explain>
            <div class="tools">
                <Choice
                    label="What the cells show"
                    value={measure}
                    onChange={setMeasure}
                    options={Object.entries(measures).map(([key, [name]]) => [key as Measure, name] as const)}
                />
                <input
                    type="search"
                    value={filter}
                    aria-label="Show only one shard, node or mode"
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
            <div class="scroll matrix-box" tabIndex={0} role="region" aria-label="Matrix of shards and nodes">
                <table class={`matrix ${nodes.length > 12 ? "narrow" : ""} ${measure}`}>
                    <thead>
                        <tr>
                            <th>Shard</th>
                            {nodes.map(node => (
                                <th key={node.id} class={node.alive ? "" : "down"}>
                                    {node.id}
                                    {!node.alive && <small> down</small>}
                                </th>
                            ))}
                            <th>Mode</th>
                        </tr>
                    </thead>
                    <tbody>
                        {shown.map(shard => (
                            <Row
                                key={shard.shard}
                                shard={shard}
                                nodes={nodes}
                                replicas={byShard.get(shard.shard) ?? []}
                                measure={measure}
                                isSelected={shard === selected}
                            />
                        ))}
                    </tbody>
                </table>
            </div>
            <p class="quiet legend">
                <span class="replica leader">L</span> leader <span class="replica follower">F</span> follower{" "}
                <span class="replica learner">+</span> learner, being brought up to date{" "}
                <span class="replica candidate">C</span> candidate, asking for votes <span class="replica gone">?</span>{" "}
                does not answer. {plural(shown.length, "shard")} shown.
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
            <div class="scroll" tabIndex={0} role="region" aria-label="Table of Redis databases">
                <table>
                    <thead>
                        <tr>
                            <th>Database</th>
                            <th class="number">Shard</th>
                            <th class="number">Keys</th>
                            <th class="number">Size</th>
                        </tr>
                    </thead>
                    <tbody>
                        {databases.map(database => (
                            <tr key={`${database.shard} ${database.name}`}>
                                <th scope="row">{database.name}</th>
                                <td class="number">{database.shard}</td>
                                <td class="number">{compact(database.keys)}</td>
                                <td class="number">{bytes(database.bytes)}</td>
                            </tr>
                        ))}
                    </tbody>
                </table>
            </div>
        </section>
    );
}

function Row(props: { shard: Shard; nodes: Node[]; replicas: Replica[]; measure: Measure; isSelected: boolean }) {
    const { shard, nodes, replicas } = props;
    // Nodes without a replica of the shard are one wide cell: of 50 nodes it is on three.
    const cells = [];
    let gap = 0;
    const fill = () => {
        if (gap > 0) {
            cells.push(<td key={`gap${cells.length}`} colSpan={gap} />);
            gap = 0;
        }
    };
    for (const node of nodes) {
        const replica = replicas.find(r => r.node === node.id);
        const isMember = shard.voters.includes(node.id) || shard.learners.includes(node.id);
        if (!replica && !isMember) {
            gap++;
            continue;
        }

        fill();
        const isGone = !node.alive || !replica;
        const role = isGone ? "gone" : replica.role;
        cells.push(
            <td key={node.id}>
                <span
                    key={role}
                    class={`replica ${role}`}
                    title={`${node.id}: ${isGone ? "does not answer" : replica.role}`}>
                    {isGone ? "?" : measures[props.measure][1](replica)}
                </span>
            </td>,
        );
    }

    fill();
    return (
        <tr class={props.isSelected ? "marked" : ""}>
            <th scope="row">
                <a href={props.isSelected ? "#/shards" : `#/shards/${shard.shard}`} aria-expanded={props.isSelected}>
                    {shard.shard}
                </a>
            </th>
            {cells}
            <td class="mode">
                {shard.mode}
                {shard.state !== "active" && `, ${shard.state}`}
            </td>
        </tr>
    );
}
