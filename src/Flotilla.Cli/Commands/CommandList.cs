using Flotilla.Cli.Compatibility;

namespace Flotilla.Cli.Commands;

/// <summary>All commands. Any other name ends with exit code 2 and a suggestion.</summary>
internal static class CommandList
{
    /// <summary>Creates new commands each time, because a parser's symbols belong to one parser.</summary>
    public static IReadOnlyList<CliCommand> Make() => [.. Groups().SelectMany(static group => group.Commands)];

    /// <summary>The commands by subject, as help shows them.</summary>
    public static IReadOnlyList<(string Title, CliCommand[] Commands)> Groups() =>
    [
        ("Records",
        [
            new PutCommand(),
            new GetCommand(),
            new DelCommand(),
            new IncrCommand(),
            new ExpireCommand(),
            new ScanCommand(),
            new ElementsCommand(),
            new WatchCommand(),
            new QueueCommand(),
            new SendBatchCommand(),
            new LoadCommand(),
            new CopyRedisCommand(),
        ]),
        ("Inspect the cluster",
        [
            new StatusCommand(),
            new MonitorCommand(),
            .. TrafficCommand.Make(),
            new SizesCommand(),
            new DoctorCommand(),
            new OkToStopCommand(),
            new BenchCommand(),
        ]),
        ("Change the cluster",
        [
            new AddNodeCommand(),
            new RemoveNodeCommand(),
            new PlacementCommand(),
            new AddShardCommand(),
            new RemoveShardCommand(),
            new TransferLeaderCommand(),
            new ModeCommand(),
            new QuotaCommand(),
            new RingCommand(),
            new UpgradeCommand(),
            new AutoscaleCommand(),
        ]),
        ("Back up and recover",
        [
            new BackupCommand(),
            new RestoreCommand(),
            new SnapshotCommand(),
            new RecoverCommand(),
            new RenewVersionsCommand(),
        ]),
        ("Security",
        [
            new CertCommand(),
            new UserCommand(),
        ]),
        ("Run servers",
        [
            new DevCommand(),
            new NodeCommand(),
            new RouterCommand(),
        ]),
        ("Compatibility commands",
        [
            new ShardCommand(),
            new WorkerCommand(),
            new MasterCommand(),
            new KvServerCommand(),
            new KvClientCommand(),
        ]),
    ];
}
