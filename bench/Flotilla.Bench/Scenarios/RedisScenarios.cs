using Flotilla.Bench.Loads;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>One Redis command, repeated at full speed.</summary>
internal static class RedisScenarios
{
    private const string Usual = "--clients 50 --warm-up 8 --seconds 2";

    // The members are new, because SADD writes nothing for an existing one.
    private const string AddMember = "SADD members <2000000000>";

    // Contention fades while the last clients finish, which would flatter a short round.
    private const string Contended = "--value-bytes 100 --seconds 10";

    public static IEnumerable<Scenario> All =>
    [
        OnRecords("set", "SET at the leader", Set),
        OnRecords("set-pipeline", "pipelines of SET at the leader", Set).With(Size.Pipeline, 16),
        OnRecords("get", "GET at the leader", Get),
        OnRecords("get-pipeline", "pipelines of GET at the leader", Get).With(Size.Pipeline, 16),
        OnRecords("set-any", "SET at all nodes", Set, Route.AnyNode),
        OnRecords("set-pipeline-any", "pipelines of SET at all nodes", Set, Route.AnyNode).With(Size.Pipeline, 16),
        OnRecords("get-any", "GET at all nodes", Get, Route.AnyNode),
        OnRecords("get-pipeline-any", "pipelines of GET at all nodes", Get, Route.AnyNode).With(Size.Pipeline, 16),
        OnClusterPort("set-pipeline-cluster", "pipelines of SET on the cluster port", static trial => $"SET key:<i> {trial.Value}"),
        OnClusterPort("get-pipeline-cluster", "pipelines of GET on the cluster port", static _ => "GET key:<i>"),
        OnRecords("tls-set", "SET without and with TLS and access control", Set) with { Setup = Setup.WithAndWithoutTls, Peers = [] },
        OnRecords("tls-get", "GET without and with TLS and access control", Get) with { Setup = Setup.WithAndWithoutTls, Peers = [] },
        OnRecords("cold-puts", "SET of records that are mostly outside the cache", Set) with
        {
            Setup = new Setup("--memory 256MiB"),
            Options = "--nodes 1 --records 600000 --value-bytes 1024 --pipeline 16 --seconds 5",
            Peers = [],
        },
        Repeat("zadd", "ZADD of a new score in one sorted set", static trial => $"ZADD scores <{trial.Records}> <{trial.Records}>") with
        {
            Options = "--records 100000",
            Prepare = static trial => trial.SendAllAsync(Commands.ForEach("ZADD scores <i> <i>", trial.Records)),
        },
        new("sadd", "SADD of a new member to one set, which shrinks to its first size after each round", AddMembersAsync)
        {
            Options = $"{Usual} --records 100000",
            Prepare = static trial => trial.SendAllAsync(Commands.ForEach(AddMember, trial.Records)),
            Peers = [Peers.Redis, Peers.Garnet],
        },
        Repeat("hset", "HSET of a field in one hash", static trial => $"HSET fields <{trial.Records}> {trial.Value}") with
        {
            Options = "--records 100000 --value-bytes 100",
            Prepare = static trial => trial.SendAllAsync(Commands.ForEach($"HSET fields <i> {trial.Value}", trial.Records)),
        },
        Repeat("lpush", "LPUSH to one list", static trial => $"LPUSH list {trial.Value}") with { Options = "--value-bytes 100" },
        Repeat("xadd", "XADD to one stream", static trial => $"XADD stream * job {trial.Value}") with { Options = "--value-bytes 100" },
        Repeat("eval", "a script that increments a random key", Eval) with { Options = "--records 100000", Peers = [Peers.Redis] },
        Repeat("eval-pipeline", "pipelines of such scripts", Eval) with { Options = "--records 100000 --pipeline 16" },
        Repeat("mset", "MSET of the same ten keys at the leader", SetTen) with { Options = Contended },
        Repeat("mset-any", "MSET of the same ten keys at all nodes", SetTen, Route.AnyNode) with { Options = Contended },
    ];

    public static string Set(Trial trial) => $"SET key:<{trial.Records}> {trial.Value}";

    public static string Get(Trial trial) => $"GET key:<{trial.Records}>";

    private static string Eval(Trial trial) => $"EVAL return(redis.call('incr',KEYS[1])) 1 count:<{trial.Records}>";

    private static string SetTen(Trial trial) => "MSET" + string.Concat(Enumerable.Range(0, 10).Select(i => $" same:{i} {trial.Value}"));

    private static async Task AddMembersAsync(Trial trial)
    {
        const int poppedTogether = 500;
        trial.Report("", await trial.MeasureAsync(new Commands(AddMember, trial.Clients, trial.Pipeline)));

        using var connection = trial.Cluster.Connect(await trial.Cluster.LeaderAsync());
        var addedMembers = int.Parse(connection.Call("SCARD members").TrimStart(':')) - trial.Records;
        if (addedMembers >= poppedTogether)
        {
            await trial.SendAllAsync(new Commands($"SPOP members {poppedTogether}", Clients: 1) { Count = addedMembers / poppedTogether });
        }
    }

    private static Scenario OnRecords(string name, string summary, Func<Trial, string> command, Route route = Route.Leader) =>
        Repeat(name, summary, command, route) with
        {
            Options = "--records 100000 --value-bytes 100",
            Prepare = static trial => trial.FillAsync(),
        };

    private static Scenario OnClusterPort(string name, string summary, Func<Trial, string> command) =>
        OnRecords(name, summary, command, Route.ClusterPort).With(Size.Pipeline, 16);

    private static Scenario Repeat(string name, string summary, Func<Trial, string> command, Route route = Route.Leader)
    {
        return new Scenario(name, summary, RoundAsync)
        {
            Options = Usual,
            Peers = route == Route.Leader ? [Peers.Redis, Peers.Garnet] : [],
        };

        async Task RoundAsync(Trial trial)
        {
            var records = route == Route.ClusterPort ? trial.Records : 0;
            var commands = new Commands(command(trial), trial.Clients, trial.Pipeline) { Route = route, Records = records };
            trial.Report("", await trial.MeasureAsync(commands));
        }
    }
}
