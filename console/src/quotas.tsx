// How full is each quota, and what has it refused or evicted?

import { useEffect, useState } from "preact/hooks";
import { send } from "./calls";
import { bytes, count } from "./format";
import { Meter } from "./parts";
import { Table } from "./table";

interface Quota {
    prefix: string;
    maxBytes: number;
    evict: boolean;
    bytes: number;
    keys: number;
    counted: boolean;
    refused: number;
    evicted: number;
    fullestShard?: number;
    fullestPercent?: number;
    diskLimitBytes?: number;
}

const refreshMs = 2000;

function nameOf(prefix: string): string {
    const [, database, within] = /^\{redis:([^}]+)\}(.*)$/s.exec(prefix) ?? [];
    if (!database) {
        return prefix || "all records";
    }

    return within ? `${within} in database ${database}` : `database ${database}`;
}

/** Shown only while the cluster has quotas. */
export function Quotas() {
    const [quotas, setQuotas] = useState<Quota[]>([]);
    const [problem, setProblem] = useState<string | null>(null);
    useEffect(() => {
        let isOver = false;
        const read = async () => {
            const got = await send<{ quotas: Quota[]; warnings: string[] }>({ method: "GET", path: "/quotas" });
            if (!isOver) {
                setQuotas(last => (got.ok ? got.body.quotas : last));
                setProblem(got.problem ?? got.body.warnings.join("; "));
                timer = setTimeout(read, refreshMs);
            }
        };
        let timer = setTimeout(read);
        return () => {
            isOver = true;
            clearTimeout(timer);
        };
    }, []);

    return (
        <section aria-label="Quotas">
            <h2>Quotas</h2>
            {problem && <p class="quiet">{problem}</p>}
            <Table
                label="Table of quotas"
                columns={{
                    Quota: "text",
                    "When full": "text",
                    Limit: "number",
                    Used: "number",
                    Keys: "number",
                    "Fullest shard": "text",
                    Refused: "number",
                    Evicted: "number",
                }}>
                {quotas.map(quota => (
                    <Row key={quota.prefix} quota={quota} />
                ))}
            </Table>
        </section>
    );
}

function Row({ quota }: { quota: Quota }) {
    const about = quota.counted ? "" : "~";
    const percent = quota.fullestPercent ?? 0;
    return (
        <tr>
            <th scope="row" class="wraps">
                {nameOf(quota.prefix)}
            </th>
            <td>{quota.evict ? "evicts" : "refuses"}</td>
            <td class="number">
                {bytes(quota.maxBytes)}
                {quota.diskLimitBytes && ` (disks: ${bytes(quota.diskLimitBytes)})`}
            </td>
            <td class="number">{about + bytes(quota.bytes)}</td>
            <td class="number">{about + count(quota.keys)}</td>
            <td>
                <Meter label={`Quota for ${nameOf(quota.prefix)}`} used={percent} of={100} mayFill={quota.evict} />{" "}
                {quota.fullestShard && `${percent} % in shard ${quota.fullestShard}`}
            </td>
            <td class="number">{count(quota.refused)}</td>
            <td class="number">{count(quota.evicted)}</td>
        </tr>
    );
}
