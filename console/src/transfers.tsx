// How far are the replicas and slots that travel, and when will they have arrived?
import type { Shard, Transfer } from "./contract";
import { bytes, count } from "./format";

export function Transfers(props: { shards: Shard[] }) {
    const rows = props.shards.flatMap(shard => shard.transfers.map(transfer => ({ from: shard.shard, ...transfer })));
    return rows.length === 0 ? null : (
        <section>
            <h2>Data transfers in progress</h2>
            <ul class="moves">
                {rows.map(row => (
                    <li key={`${row.from}-${row.to}`}>
                        <span>
                            shard {row.from} → {row.to}
                        </span>
                        <progress
                            value={row.bytes}
                            max={row.bytesTotal || 1}
                            aria-label={`Transfer from shard ${row.from} to ${row.to}`}
                        />
                        <span class="quiet">
                            {bytes(row.bytes)} of {bytes(row.bytesTotal)}, {outlook(row)}
                        </span>
                    </li>
                ))}
            </ul>
        </section>
    );
}

function outlook({ bytesPerSecond, secondsLeft }: Transfer): string {
    if (secondsLeft === null) {
        return "waiting";
    }

    const left = secondsLeft < 120 ? `${secondsLeft} s` : `${count(Math.round(secondsLeft / 60))} min`;
    return `${bytes(bytesPerSecond)}/s, ${left} left`;
}
