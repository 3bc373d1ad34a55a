using System.CommandLine;
using System.Globalization;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Server;
using Flotilla.Wire.Peers;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla upgrade</c>. A shard's "format level" is the version of the formats that it writes. It stays at the old level during a
/// rolling upgrade, so that a rollback is possible, and rises when the operator finishes the upgrade.
/// </summary>
internal sealed class UpgradeCommand : CliCommand
{
    private const int ShownKeys = 20;

    private readonly Argument<string?> _step = new("finish")
    {
        Description = "Finish the upgrade. Nodes with older releases can then no longer take part in the cluster",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public UpgradeCommand()
        : base(
            "upgrade",
            "Shows the progress of a rolling upgrade and the release of each node, or finishes the upgrade.",
            "flotilla upgrade", "shows releases, format levels, and what blocks the upgrade",
            "flotilla upgrade finish", "run this once every node has the new release")
    {
        Add(_step);
        Use(ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation) => invocation.Argument(_step) switch
    {
        null => ShowAsync(invocation),
        "finish" => FinishAsync(invocation),
        var other => throw new UsageException($"there is no upgrade command '{other}': use 'finish', or nothing to show the state"),
    };

    private static async Task<int> FinishAsync(Invocation invocation)
    {
        using (var client = new FlotillaClient(CommonFlags.ClientOptions(invocation)))
        {
            var config = await client.ConfigAsync(invocation.Shell.Stop);
            await WarnOfDatabaseKeysAsync(invocation.Shell, client, config.Document?.Shards ?? []);
        }

        return await ChangeRun.FollowAsync(
            invocation,
            static (client, wait, cancel) => client.FinishUpgradeAsync(wait, cancel),
            "the upgrade is finished: from now on earlier releases can't take part in this cluster");
    }

    /// <summary>Lists the existing records that become part of Redis databases when the upgrade is finished.</summary>
    private static async Task WarnOfDatabaseKeysAsync(Shell shell, FlotillaClient client, IReadOnlyList<ShardDocument> shards)
    {
        if (shards.Count == 0 || shards.Any(static shard => shard.FormatLevel >= ReplayRule.RedisDatabases))
        {
            return;
        }

        var keys = new List<byte[]>();
        CallError? error = null;

        // Not every key that begins with "{redis:" has a valid database prefix, so the scanned keys are filtered.
        await foreach (var page in client.ScanAsync(RedisDatabase.Mark.ToArray(), cancel: shell.Stop))
        {
            error = page.Error;
            var scannedKeys = (page.Document?.Items ?? []).Select(RecordBytes.KeyOf);
            keys.AddRange(scannedKeys.Where(static key => RedisDatabase.PrefixLength(key) > 0));
            if (keys.Count > ShownKeys)
            {
                break;
            }
        }

        if (keys.Count == 0 && error is null)
        {
            return;
        }

        shell.Err.WriteLine(
            "After the upgrade, records whose keys begin with {redis:NAME} belong to Redis databases. They stay, under the same keys. "
            + "But SCAN, KEYS, DBSIZE and FLUSHDB of database 0 leave them out:");
        foreach (var key in keys.Take(ShownKeys))
        {
            shell.Err.WriteLine($"  {Printable.Field(key)}");
        }

        if (keys.Count > ShownKeys || error is not null)
        {
            var whyIncomplete = error is null ? "There are more" : $"Could not look for them ({error.Code})";
            shell.Err.WriteLine($"{whyIncomplete}. To list all: flotilla scan --prefix '{{redis:'");
        }
    }

    private static async Task<int> ShowAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var result = await client.StatusAsync(shell.Stop);
        if (result.Document is not { Nodes: not null, Shards: not null } status)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, status);
            return ExitCode.Done;
        }

        var nodes = new Grid("nodes", "node", "release", "format levels", "alive");
        foreach (var node in status.Nodes)
        {
            nodes.Add(
                node.Id, node.Release ?? "-",
                node.FormatLevels is [var oldest, var newest] ? $"{Text(oldest)}-{Text(newest)}" : "-",
                node.Alive ? "yes" : "no");
        }

        nodes.Write(shell);
        shell.Out.WriteLine();
        var shards = new Grid("shards", "shard", "format level");
        foreach (var shard in status.Shards)
        {
            shards.Add(Text(shard.Id), Text(shard.FormatLevel ?? 1));
        }

        shards.Write(shell);
        foreach (var line in DescribeProgress(status.Upgrade))
        {
            shell.Err.WriteLine(line);
        }

        if (status.Shards.Count > 0 && status.Shards.All(static shard => (shard.FormatLevel ?? FormatLevel.First) < FormatLevel.Oldest))
        {
            shell.Err.WriteLine(
                $"Release {Release.Own} serves from format level {Text(FormatLevel.Oldest)} on. Either stop all nodes, and then start them "
                + $"with it, which converts their data. Or first upgrade to {Release.NameOfPrevious}, and finish that upgrade.");
        }

        await WarnOfDatabaseKeysAsync(shell, client, status.Shards);
        return ExitCode.Done;
    }

    private static IEnumerable<string> DescribeProgress(UpgradeDocument? upgrade) => upgrade switch
    {
        null => ["no upgrade is under way"],
        { InTheWay: { Count: > 0 } inTheWay } => [$"format level {Text(upgrade.Newest)} can't be reached yet:", .. inTheWay],
        _ => [
            $"every node reads format level {Text(upgrade.Newest)}. "
                + $"When you no longer need to roll back, run: flotilla upgrade finish"],
    };

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);
}
