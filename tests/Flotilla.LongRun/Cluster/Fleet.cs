using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Launcher;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun.Cluster;

/// <summary>Five nodes in three zones, with TLS and access control, and a sixth one that joins later.</summary>
/// <param name="program">The packaged program.</param>
/// <param name="work">The folder for disks, certificates and backups.</param>
/// <param name="results">The folder for the logs.</param>
/// <param name="journal">Records a node that exits unexpectedly.</param>
internal sealed class Fleet(string program, string work, string results, Journal journal)
{
    private const int FirstNodes = 5;

    public IReadOnlyList<Node> Nodes { get; } = [.. Enumerable.Range(1, FirstNodes + 1)
        .Select(number => new Node(number, Path.Join(work, $"n{number}"), Path.Join(results, $"n{number}.log"), journal))];

    public IEnumerable<Node> Members => Nodes.Where(static node => node.IsMember);

    public string Authority => Path.Join(Certificates, "ca.crt");

    public string Backups => Path.Join(work, "backups") + "/";

    private string Certificates => Path.Join(work, "certs");

    private string Endpoints => string.Join(',', Nodes.Select(static node => node.Http));

    public async Task StartAsync()
    {
        Directory.CreateDirectory(Backups);
        await Command.RunAsync(program, "cert", "ca", "--certs", Certificates);
        await Command.RunAsync(program, "cert", "user", "admin", "--certs", Certificates);
        var first = NodeCommand.InitialCluster(Nodes.Take(FirstNodes).Select(static node => node.CommandLine));
        await Task.WhenAll(Nodes.Take(FirstNodes).Select(node => BeginAsync(node, first)));
        await HealedAsync();

        await AddUserAsync("shop", "write=shop/", "write={redis:1}");
        await AddUserAsync("backup", "backup");
        await AddUserAsync("operator", "operate");
        await AsAdminAsync("quota", "set", Loads.Cache.Prefix, $"{Loads.Cache.QuotaBytes}", "--evict");
        journal.Say("the cluster runs");
    }

    /// <summary>Starts the last node, which takes its share by itself.</summary>
    public Task JoinAsync() => BeginAsync(Nodes[^1], "--join", Members.First().Rpc, "--join-token-file", TokenOf("operator"));

    public string TokenOf(string user) => Path.Join(work, $"{user}.token");

    /// <summary>For a client that outlasts every fault, so that each of its writes ends with a certain outcome.</summary>
    public string ConnectionStringOf(string user) => $"{Endpoints},ca={Authority},tokenFile={TokenOf(user)},timeout=60s";

    public HttpClient NewHttpClient(TimeSpan timeout) => Tls.NewHttpClient(Authority, user: $"{Certificates}/admin", timeout);

    public Task<string> AsAdminAsync(params string[] words) => FlotillaAsync([.. words, "--cert", $"{Certificates}/admin.crt"]);

    public Task<string> AsUserAsync(string user, params string[] words) => FlotillaAsync([.. words, "--token-file", TokenOf(user)]);

    /// <summary>Waits until no node knows of a problem, and nothing is being copied. Says every 20 s what it waits for.</summary>
    public Task HealedAsync()
    {
        var reported = journal.Elapsed;
        return Claim.WithinAsync(TimeSpan.FromMinutes(15), async () =>
        {
            var obstacle = await ObstacleAsync();
            if (obstacle is not null && journal.Elapsed - reported >= TimeSpan.FromSeconds(20))
            {
                reported = journal.Elapsed;
                journal.Say($"  not healed yet, {obstacle}");
            }

            return obstacle;
        });
    }

    public async Task<StatusDocument?> StatusOfAsync(Node node)
    {
        using var admin = FlotillaDatabase.Connect($"{node.Http},ca={Authority},certificate={Certificates}/admin.crt,timeout=3s");
        return (await admin.Client.StatusAsync()).Document;
    }

    /// <summary>The members, from the one that leads the fewest shards to the one that leads the most.</summary>
    public async Task<Node[]> ByLeadershipsAsync()
    {
        var shards = (await StatusOfAsync(Members.First()))?.Shards ?? [];
        return [.. Members.OrderBy(node => shards.Count(shard => shard.Leader == node.Id))];
    }

    private async Task<string?> ObstacleAsync()
    {
        foreach (var node in Members)
        {
            if (ObstacleAt(node, await StatusOfAsync(node)) is { } obstacle)
            {
                return $"{node.Id}: {obstacle}";
            }
        }

        return null;
    }

    private string? ObstacleAt(Node node, StatusDocument? status) => status switch
    {
        null or { Shards.Count: 0 } => "no answer",
        { Problems: [var problem, ..] } => problem.Text,
        { Placement.Next: [var step, ..] } => step,
        _ when !status.Shards.Any(shard => shard.Voters.Contains(node.Id, StringComparer.Ordinal)) => "it has no replica",
        _ => status.Shards.SelectMany(static shard => shard.Voters.Concat(shard.Learners))
            .Except(Members.Select(static member => member.Id), StringComparer.Ordinal)
            .Select(static dead => $"{dead} still has a replica").FirstOrDefault(),
    };

    private async Task BeginAsync(Node node, params string[] flags)
    {
        await Command.RunAsync(program, "cert", "node", node.Id, "127.0.0.1", "--certs", Certificates);
        await node.BeginAsync(
        [
            program, .. node.CommandLine.With(flags), "--resp", node.Resp, "--certs", Path.Join(Certificates, node.Id),
            "--memory", $"{Plan.NodeMemoryMiB}MiB", "--zone", node.Zone, "--replace-after", "45s",
        ]);
    }

    private async Task AddUserAsync(string name, params string[] permissions)
    {
        await AsAdminAsync(["user", "set", name, .. permissions]);
        await AsAdminAsync("user", "token", name, "--out", TokenOf(name));
    }

    private Task<string> FlotillaAsync(string[] words) =>
        Command.RunAsync(program, [.. words, "--endpoint", Endpoints, "--ca", Authority, "--timeout", "60s"]);
}
