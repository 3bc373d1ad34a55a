// Which nodes may fail together, which shards they hold, and where replicas are going.
import { ofShard } from "./colours";
import type { Cluster, Node, Shard } from "./contract";
import { byName } from "./format";
import { Command, Mark } from "./parts";
import { useKnown } from "./store";

/** More would not be told apart. */
const maxShown = 40;

export function Zones(props: { cluster: Cluster }) {
    const { placement, nodes, shards } = props.cluster;
    const program = useKnown("hello")?.program ?? "flotilla";
    if (!placement) {
        return null;
    }

    const zones = [...Map.groupBy(nodes, node => node.zone ?? "")].sort(([a], [b]) => byName(a, b));
    return (
        <section aria-label="Zones">
            <h2>Zones</h2>
            <p>
                {placement.survivesNodes > 0
                    ? `The cluster can survive ${placement.survives}.`
                    : "At least one shard cannot survive another node failure."}
            </p>
            <div class="lab">
                {zones.map(([zone, members]) => (
                    <div key={zone} class="card">
                        <h3>{zone ? `Zone ${zone}` : "Without a zone"}</h3>
                        {members
                            .toSorted((a, b) => byName(a.id, b.id))
                            .map(node => (
                                <Replicas key={node.id} node={node} shards={shards} />
                            ))}
                    </div>
                ))}
            </div>
            <ul class="plain-list" aria-label="Planned replica moves">
                {placement.next.map(step => (
                    <li key={step}>{step}</li>
                ))}
                {placement.next.length === 0 && <li class="quiet">Nothing is being copied.</li>}
            </ul>
            {!placement.paused && (
                <>
                    <p class="quiet">Before maintenance, pause healing and balancing:</p>
                    <Command text={`${program} placement pause`} />
                </>
            )}
        </section>
    );
}

function Replicas(props: { node: Node; shards: Shard[] }) {
    const { id, alive } = props.node;
    const held = props.shards.filter(shard => shard.voters.includes(id) || shard.learners.includes(id));
    return (
        <p class="led">
            <Mark level={alive ? "good" : "bad"} /> <b>{id}</b>
            {held.slice(0, maxShown).map(({ shard, learners }) => (
                <a
                    key={shard}
                    href={`#/shards/${shard}`}
                    class="of-shard"
                    style={ofShard(shard)}
                    aria-label={`Shard ${shard}${learners.includes(id) ? ", being copied" : ""}`}>
                    {shard}
                    {learners.includes(id) && "…"}
                </a>
            ))}
            {held.length > maxShown && <span class="quiet">and {held.length - maxShown} more</span>}
        </p>
    );
}
