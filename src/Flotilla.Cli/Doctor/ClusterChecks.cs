using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Http;
using Flotilla.Node.Network;
using Flotilla.Server;
using Flotilla.Server.Status;

using static Flotilla.Cli.Doctor.CommonChecks;
using static Flotilla.Cli.Doctor.Diagnosis;

namespace Flotilla.Cli.Doctor;

/// <summary>Evaluates what a cluster reports. Pure functions.</summary>
internal static class ClusterChecks
{
    private const double HighMemory = 0.85;

    /// <summary>The first syncs of a node are slow on any disk, because they create its log.</summary>
    private const int EnoughSyncs = 200;

    /// <summary>The diagnosis for a cluster that has not responded.</summary>
    public static Diagnosis Unreachable(CallError? error) => Bad(
        "status",
        $"Nothing of the cluster was checked: {error?.Message.TrimEnd('.')}. " + error switch
        {
            { Code: FinalRefusals.TlsFailed or "tls_required" } => "Give the cluster's CA with --ca, and check the nodes' certificates.",
            { Status: 401 or 403 } => "Authenticate with --cert or --token-file.",
            _ => "Start its nodes, or name one with --endpoint. flotilla doctor machine needs no cluster.",
        });

    public static IReadOnlyList<Diagnosis> Of(ClusterFacts facts, TimeSpan maxBackupAge)
    {
        var status = facts.Status;
        if (status.Shards.Count == 0)
        {
            return [Bad("status", $"{status.Node} has not learned yet which shards there are. Ask another node with --endpoint.")];
        }

        // The problems that the cluster itself reports come first. A check without such a problem gets its default diagnosis.
        var problems = (status.Problems ?? [])
            .Select(DiagnosisOf)
            .ToLookup(static finding => finding.Check, StringComparer.Ordinal);
        return
        [
            .. problems["status"].DefaultIfEmpty(Ok("status", "All shards have a leader and their replicas.")),
            .. problems["load"],
            .. problems["clocks"].DefaultIfEmpty(Clocks(status)),
            .. problems["releases"].DefaultIfEmpty(Releases(status)),
            .. status.Placement is { } placement ? [Placement(status, placement)] : Array.Empty<Diagnosis>(),
            Backup(status.LastBackup, maxBackupAge),
            .. facts.Nodes.SelectMany(OfNode).Concat(problems["certificates"])
                .OrderBy(static finding => finding.Check, StringComparer.Ordinal),
            Unchecked("machines", "Run flotilla doctor on each machine for its settings, ports, open files and memory limit."),
        ];
    }

    // A problem's own Check is not the name of a check, but a read-only command to run before the remedy.
    private static Diagnosis DiagnosisOf(StatusProblem problem) =>
        new(CheckOf(problem), problem.Level, problem.Text, problem.Command) { LookFirst = problem.Check };

    private static string CheckOf(StatusProblem problem) => problem.Kind switch
    {
        StatusKinds.ClockSkew => "clocks",
        StatusKinds.MixedReleases => "releases",
        StatusKinds.Overloaded => "load",
        StatusKinds.Certificate => "certificates",
        _ => "status",
    };

    private static Diagnosis Clocks(StatusDocument status)
    {
        var known = status.Nodes.Where(static node => node is { Alive: true, ClockAheadMs: not null }).ToArray();
        var spreadMs = known.Max(static node => node.ClockAheadMs) - known.Min(static node => node.ClockAheadMs);
        return known.Length < 2
            ? Unchecked("clocks", "A comparison needs two nodes that have been connected for some seconds.")
            : Ok("clocks", $"The clocks of {Names(known)} differ by {spreadMs} ms.");
    }

    private static Diagnosis Releases(StatusDocument status)
    {
        var known = status.Nodes.Where(static node => node.Release is not null).ToArray();
        if (status.Upgrade is not null)
        {
            return Warning("releases", "Finish the upgrade when you no longer need to roll back.", ShellLine.Flotilla("upgrade finish"));
        }

        return known.Length == 0
            ? Unchecked("releases", "No node names its release.")
            : Ok("releases", $"Release {known[0].Release} runs on {Names(known)}.");
    }

    private static Diagnosis Placement(StatusDocument status, PlacementDocument placement)
    {
        var zones = status.Nodes.Select(static node => node.Zone).OfType<string>()
            .Distinct(StringComparer.OrdinalIgnoreCase).Order(StringComparer.Ordinal).ToList();
        var found = string.Join(' ', [
            zones.Count == 0 ? "No node has a zone." : $"Zones: {ClusterProblems.Names(zones)}.",
            FaultTolerance.Describe(placement),
            .. placement.Next.Take(1)]);
        return zones.Count == 2
            ? Warning("zones", $"{found} With two zones, one of them holds a shard's majority. Start a node in a third zone.")
            : Ok("zones", found);
    }

    private static Diagnosis Backup(LastBackupDocument? backup, TimeSpan maxAge)
    {
        if (backup is null)
        {
            return Unchecked("backup", "The node that was asked can't tell: it has just started.");
        }

        if (backup.AgeMs is not { } ageMs)
        {
            return Warning("backup", "No backup is recorded. Run flotilla backup now, and then every night (docs/operate/backup.md).");
        }

        var age = TimeSpan.FromMilliseconds(ageMs);
        var found = $"The last backup is {Span(age.Duration())} old, and has {backup.Bytes:N0} bytes.";
        if (ageMs < -ClockComparison.LimitMs)
        {
            return Warning("backup", "The last backup is dated in the future. Set the clocks, and back up.");
        }

        return age > maxAge
            ? Warning("backup", $"{found} Read the log of the job that runs flotilla backup, and run it again.")
            : Ok("backup", found);
    }

    private static IEnumerable<Diagnosis> OfNode(NodeFacts facts)
    {
        var node = facts.Node;
        var id = node.Id;
        if (facts.Failure is { } failure)
        {
            if (node.Alive)
            {
                var remedy = failure == NodeFacts.Silence
                    ? "If it is overloaded, allow more time with --timeout. Otherwise check its --http, and firewalls."
                    : "Check its process, its --http, and firewalls.";
                yield return Warning("addresses", $"{id} can't be queried at {node.Http} from here: {failure}. {remedy}");
            }

            yield return Unchecked("machines", $"Without an answer from {id}, its disk, sync time, memory and certificate are unknown.");
            yield break;
        }

        yield return Ok("addresses", $"{id} answers at {node.Http}.");

        // Each metric is null if the node does not report it.
        var syncCount = facts["wal_sync_seconds_count"];
        yield return facts["wal_sync_seconds_sum"] is { } seconds && syncCount >= EnoughSyncs
            ? Sync($"of {id} since its start", TimeSpan.FromSeconds(seconds / syncCount.Value))
            : Unchecked("sync", $"{id} has synced fewer than {EnoughSyncs} times, which gives no reliable mean.");
        yield return (facts["disk_free_bytes"], facts["disk_reserve_bytes"]) is ({ } free, { } reserve)
            ? FreeSpace($"on {id}", (long)free, (long)reserve)
            : Unchecked("disk", $"{id} does not report its free space.");
        yield return (facts["memory_used_bytes"] / facts["memory_budget_bytes"]) switch
        {
            null => Unchecked("memory", $"{id} does not report its memory usage."),
            > HighMemory and var share => Warning("memory", $"{id} uses {share:P0} of its working memory. Give it more with --memory."),
            var share => Ok("memory", $"{id} uses {share:P0} of its working memory."),
        };

        // A certificate that expires soon gets no diagnosis here, because the status already lists it among its problems. A node that
        // reports no expiry has no certificate.
        var left = facts["certificate_expires_seconds"];
        if (left >= RenewAhead.TotalSeconds)
        {
            yield return Ok("certificates", $"The certificate of {id} is valid for {Span(TimeSpan.FromSeconds(left.Value))}.");
        }
        else if (left is null && HostPort.TryParse(node.Http, out var address, out _) && !address.IsLoopback)
        {
            yield return Warning("certificates", $"Whoever reaches {id} can change everything. Use --certs (docs/operate/security.md).");
        }
    }

    private static string Names(IEnumerable<NodeDocument> nodes) => ClusterProblems.Names(nodes.Select(static node => node.Id));
}
