using System.Collections.Concurrent;
using System.Text.Json.Serialization;
using Flotilla.Cli.Dev;
using Flotilla.Cli.Scaling;
using Flotilla.Node;

namespace Flotilla.Cli.Lab;

/// <summary>A node in the lab: <c>Lab.nodes</c> in console/src/contract.ts.</summary>
internal sealed record LabNode(
    string Id, string State, [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? Zone);

/// <summary>The state of the lab: <c>Lab</c> in console/src/contract.ts.</summary>
internal sealed record LabState(IReadOnlyList<LabNode> Nodes, LabCounts Clients);

/// <summary>
/// The chaos lab of the web console: injects faults into the nodes of a development cluster while clients increment counters, so that a
/// user can watch the cluster survive them. Thread-safe.
/// </summary>
/// <param name="cluster">The cluster.</param>
/// <param name="clients">The clients that increment the counters.</param>
internal sealed class ChaosLab(DevCluster cluster, LabClients clients)
{
    private readonly ConcurrentDictionary<string, bool> _partitioned = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, bool> _starting = new(StringComparer.Ordinal);

    /// <summary>The present state.</summary>
    public LabState Read() =>
        new([.. cluster.Nodes.Select(node => new LabNode(node.Name, StateOf(node), node.Zone))], clients.Read());

    /// <summary>Applies or ends a fault at a node. Returns null, or why that is not possible.</summary>
    /// <param name="action"><c>kill</c>, <c>pause</c>, <c>resume</c>, <c>restart</c>, <c>cut</c> or <c>heal</c>.</param>
    /// <param name="name">The node's name.</param>
    public string? Do(string action, string name)
    {
        var nodes = cluster.Nodes;
        if (nodes.FirstOrDefault(node => node.Name == name) is not { } node)
        {
            return $"There is no node '{name}' here. There are {string.Join(", ", nodes.Select(static known => known.Name))}.";
        }

        clients.NoteAction();
        var running = cluster.Find(name);

        // A node that is not our child process may still run, if it was started in another terminal.
        var externalPid = running is null ? node.Pid : null;
        if (action == "restart")
        {
            return running is null && externalPid is null ? Restart(node) : $"{name} is already running.";
        }

        if (running is null)
        {
            return externalPid is null ? $"{name} does not run. Restart it first." : ApplyBySignal(action, name, externalPid.Value);
        }

        switch (action)
        {
            case "kill":
                cluster.Kill(running);
                _ = _partitioned.TryRemove(name, out _);
                return null;
            case "pause" or "resume":
                running.Pause(action == "pause");
                return null;
            case "cut" or "heal":
                running.Tell(action == "cut" ? LabLink.CutWord : LabLink.HealWord);
                _partitioned[name] = action == "cut";
                return null;
            default:
                return $"There is no action '{action}'. Use kill, pause, resume, restart, cut or heal.";
        }
    }

    /// <summary>
    /// Applies or ends a fault at all nodes of a zone. Returns null if that worked for at least one node, or else the reason.
    /// </summary>
    public string? DoInZone(string action, string zone)
    {
        var problems = cluster.Nodes.Where(node => node.Zone == zone).Select(node => Do(action, node.Name)).ToList();
        if (problems.Count == 0)
        {
            return $"No node is in zone '{zone}'. flotilla dev --zones 3 has the zones a, b and c.";
        }

        return problems.Contains(null) ? null : problems[0];
    }

    /// <summary>Applies or ends a fault at a node that was started in another terminal. We have no pipe to it, only signals.</summary>
    private static string? ApplyBySignal(string action, string name, int pid)
    {
        if (action is not ("kill" or "pause" or "resume"))
        {
            return $"{name} was started in another terminal, so it can only be killed and paused here. Kill it and restart it here first.";
        }

        if (action is not "kill" && !OperatingSystem.IsLinux())
        {
            return $"{name} was started in another terminal, and pausing such a node works only on Linux.";
        }

        Action<int> signal = action switch { "kill" => Processes.Kill, "pause" => Processes.Pause, _ => Processes.Resume };
        signal(pid);
        return null;
    }

    private string? Restart(DevProcess node)
    {
        _ = _partitioned.TryRemove(node.Name, out _);
        _starting[node.Name] = true;
        cluster.Start(node);
        _ = TrackStartAsync(node);
        return null;
    }

    private async Task TrackStartAsync(DevProcess node)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(1), cluster.Time);
        _ = await cluster.ReadyAsync(node, timeout.Token);
        _ = _starting.TryRemove(node.Name, out _);
    }

    private string StateOf(DevProcess node) => cluster.Find(node.Name) switch
    {
        null when node.Pid is { } pid => NodeDirectory.IsPaused(pid) ? "paused" : "running", // Started in another terminal.
        null => "dead",
        { IsPaused: true } => "paused",
        _ when _starting.ContainsKey(node.Name) => "starting",
        _ => _partitioned.GetValueOrDefault(node.Name) ? "cut-off" : "running",
    };
}
