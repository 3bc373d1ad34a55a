using Flotilla.Node.Operations.Meters;

namespace Flotilla.Node;

/// <summary>What both a <see cref="NodeShell"/> and a <see cref="RouterShell"/> offer to the server that hosts them.</summary>
public interface IShell
{
    /// <summary>Carries out the requests of clients.</summary>
    IGateway Gateway { get; }

    /// <summary>Watches records.</summary>
    IWatches Watches { get; }

    /// <summary>Carries out the commands of operators.</summary>
    IClusterChanges Changes { get; }

    /// <summary>Creates backup snapshots.</summary>
    IBackupSnapshots BackupSnapshots { get; }

    /// <summary>The users of the cluster and their permissions.</summary>
    IAccess Access { get; }

    /// <summary>The reports of all nodes, for the console.</summary>
    IReports Reports { get; }

    /// <summary>Sends queries to the other nodes and routers.</summary>
    IInsightCalls InsightCalls { get; }
}
