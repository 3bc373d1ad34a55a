namespace Flotilla.Bench.Scenarios;

/// <summary>All scenarios, and the groups that run several of them by one name.</summary>
internal static class Catalog
{
    public static readonly Scenario[] All =
    [
        .. RedisScenarios.All, .. CallScenarios.All, .. TransferScenarios.All, .. CollectionScenarios.All, .. MemoryScenarios.All,
        .. RestartScenarios.All, .. ChangeScenarios.All, .. ShippingScenarios.All, .. IdleScenarios.All, .. LockScenarios.All,
        .. JobScenarios.All, .. WatchScenarios.All, .. CoreScenarios.All,
    ];

    public static readonly OrderedDictionary<string, string> Groups = new(StringComparer.Ordinal)
    {
        ["goals"] = "set set-pipeline get get-pipeline zadd sadd database-put mset",
        ["resp"] = "set set-pipeline get get-pipeline",
        ["resp-any"] = "set-any set-pipeline-any get-any get-pipeline-any",
        ["pipelines"] = "set get set-pipeline-any get-pipeline-any set-pipeline-cluster get-pipeline-cluster",
        ["cores"] = "cores-get cores-set cores-sharded-get cores-sharded-set",
        ["grpc"] = "grpc-put grpc-get grpc-any-put grpc-any-get",
        ["http"] = "http-put http-get",
        ["loads"] = "grpc-load grpc-any-load http-load",
        ["dotnet"] = "database-put database-get client-put client-get auto-batch-put auto-batch-get",
        ["transactions"] = "transfers transfers-one-shard transfers-contended",
        ["tls"] = "tls-http-put tls-http-get tls-set tls-get",
    };

    /// <summary>The scenario of a name, or those of a group.</summary>
    public static IEnumerable<Scenario> Find(string name) => Groups.GetValueOrDefault(name, name).Split(' ').Select(static one =>
        Array.Find(All, scenario => scenario.Name == one)
            ?? throw new UsageException($"there is no scenario '{one}'. See: bench/run list"));

    public static void List(TextWriter output)
    {
        foreach (var scenario in All)
        {
            var peers = scenario.Peers.Length == 0 ? "" : $" (also on {string.Join(", ", scenario.Peers)})";
            var flags = scenario.Setup.Flags.Length == 0 ? "" : $" -- {scenario.Setup.Flags}";
            output.WriteLine($"{scenario.Name,-21}{scenario.Summary}{peers}");
            output.WriteLine($"{"",-23}{scenario.Options}{flags}");
        }

        output.WriteLine("\nGroups:");
        foreach (var (name, members) in Groups)
        {
            output.WriteLine($"{name,-21}{members}");
        }
    }
}
