using Flotilla.Redis;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>A command that a script calls. The leader and the replicas execute it identically.</summary>
internal readonly record struct ScriptCall(DataCommand Command, ReadOnlyMemory<byte>[] Arguments, bool IsResp2)
{
    /// <summary>
    /// How many random numbers the script's earlier commands have drawn, so that replicas draw the same ones as the leader. Only set in the
    /// trace of a batch that has a <see cref="ScriptGuard"/>.
    /// </summary>
    public uint Picks { get; init; }
}
