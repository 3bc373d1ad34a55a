using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla add-shard</c>.</summary>
internal sealed class AddShardCommand : CliCommand
{
    private readonly Argument<string> _shard = new("SHARD")
    {
        Description = "The number of the new shard. It must never have been used in this cluster",
    };
    private readonly Argument<string?> _address = new("HOST:PORT")
    {
        Description = "HTTP or RPC address of the node that gets the shard's first replica [default: the node with the fewest replicas]",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public AddShardCommand()
        : base(
            "add-shard",
            "Adds a shard and rebalances slots onto it. Clients can keep reading and writing.",
            "flotilla add-shard 4", "starts the shard on the node with the fewest replicas",
            "flotilla add-shard 4 127.0.0.1:8002", "starts the shard on the given node")
    {
        Add(_shard);
        Add(_address);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        HostPort? address = null;
        if (invocation.Argument(_address) is { } text)
        {
            address = HostPort.TryParse(text, out var parsed, out var problem) ? parsed : throw new UsageException($"HOST:PORT: {problem}");
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation) with { ReadAttemptTimeout = TimeSpan.FromSeconds(5) });
        var result = await client.AddShardAsync(ShardCommands.Number(invocation.Argument(_shard)), address, invocation.Shell.Stop);
        return ShardCommands.Show(invocation, result);
    }
}
