using System.CommandLine;
using Flotilla.Client;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla remove-shard</c>.</summary>
internal sealed class RemoveShardCommand : CliCommand
{
    private readonly Argument<string> _shard = new("SHARD") { Description = "The number of the shard" };

    public RemoveShardCommand()
        : base(
            "remove-shard",
            "Removes a shard after moving its slots to the other shards. Clients can keep reading and writing. "
                + "The shard's number cannot be used again.",
            "flotilla remove-shard 4", "flotilla status shows how many slots are left to move")
    {
        Add(_shard);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation) with { ReadAttemptTimeout = TimeSpan.FromSeconds(8) });
        var result = await client.RemoveShardAsync(ShardCommands.Number(invocation.Argument(_shard)), invocation.Shell.Stop);
        return ShardCommands.Show(invocation, result);
    }
}
