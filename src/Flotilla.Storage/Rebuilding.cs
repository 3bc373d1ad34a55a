namespace Flotilla.Storage;

/// <summary>The advice at the end of each message about damage that no crash causes.</summary>
public static class Rebuilding
{
    /// <summary>The steps to rebuild the node.</summary>
    public const string Advice =
        "Rebuild this node from its peers, which continue without it: move its data directory aside, "
        + "run 'flotilla remove-node ID' against one of them, "
        + "then start the node with an empty directory and '--join HOST:RPC' of one of them. "
        + "With TLS, also run 'flotilla add-node ID HOST:RPC' with this node's address. "
        + "Never do so on two nodes of a cluster at once. "
        + "A copy of the directory from before the damage can be used only if nothing was written since.";
}
