namespace Flotilla.Launcher;

/// <summary>The command line of one node.</summary>
/// <param name="Id">The node's name.</param>
/// <param name="Http">Its HTTP address.</param>
/// <param name="Rpc">Its RPC address.</param>
/// <param name="DataDir">Its data directory.</param>
public sealed record NodeCommand(string Id, string Http, string Rpc, string DataDir)
{
    /// <summary>The flag with which these nodes bootstrap a cluster.</summary>
    public static string[] InitialCluster(IEnumerable<NodeCommand> nodes) =>
        ["--initial-cluster", string.Join(',', nodes.Select(static node => $"{node.Id}={node.Rpc}"))];

    /// <summary>The arguments of the program, followed by further flags. All releases accept them.</summary>
    public string[] With(params string[] flags) => ["node", "--node-id", Id, "--http", Http, "--rpc", Rpc, "--data-dir", DataDir, .. flags];
}
