using Flotilla.Node;

namespace Flotilla.Server;

/// <summary>How far the start of a node has come. The host advances it, and the listeners read it. Thread-safe.</summary>
internal sealed class NodeStartup
{
    private volatile ClusterEntry? _entry;
    private volatile string? _activity = "opening its data directory";
    private volatile NodeShell? _shell;

    /// <summary>Joins or bootstraps a cluster; null if the node already belonged to one when it started.</summary>
    public ClusterEntry? Entry { get => _entry; set => _entry = value; }

    /// <summary>Whether the node waits for a cluster.</summary>
    public bool IsWaiting => _entry is { IsWaiting: true };

    /// <summary>What the node is doing, such as "reading its log"; null once it has started.</summary>
    public string? Activity { get => _activity; set => _activity = value; }

    /// <summary>The node itself; null until its data has been read.</summary>
    public NodeShell? Shell { get => _shell; set => _shell = value; }
}
