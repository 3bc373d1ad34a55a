using System.Text.RegularExpressions;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Runs the commands of docs/operate/traffic.md as they are written.</summary>
public sealed class Finding_the_cause
{
    private const string Script = "-- count the stock\nlocal n = 0 for i = 1, 500000 do n = n + i % 3 end return 1";

    [Fact, Slow]
    public async Task The_manual_leads_to_a_hot_key_and_a_slow_script()
    {
        await using var cluster = await RealCluster.StartAsync(nodes: 2, shards: 2, resp: true);
        Assert.Equal(0, (await Terminal.RunAsync(["put", "\e[2J/x", "secret"], cluster.Env)).Exit);

        // The application uses another node than the operator. On a fast machine its script stays below the usual threshold.
        using var redis = await RedisConnection.OpenAsync(cluster.Nodes[1].Resp!.Value);
        Assert.Equal("+OK", await redis.CallAsync("CLIENT", "SETNAME", "checkout"));
        Assert.Equal("+OK", await redis.CallAsync("SET", "stock:42", "secret"));
        for (var i = 0; i < 600; i++)
        {
            _ = await redis.CallAsync("GET", i % 2 == 0 ? "stock:42" : $"user:{i}");
        }

        Assert.Equal("+OK", await redis.CallAsync("CONFIG", "SET", "slowlog-log-slower-than", "1000"));
        _ = await redis.CallAsync("EVAL", Script, "1", "report", "secret");

        var said = await FollowAsync(cluster, redis);
        Assert.EndsWith("\tstock:42", said["hot-keys"].Split('\n')[1], StringComparison.Ordinal);
        Assert.EndsWith("100.0 %\tredis\t127.0.0.1\t-\tcheckout\n", said["clients --prefix stock:42"], StringComparison.Ordinal);
        Assert.Contains("\thttp\t127.0.0.1\t-\tflotilla put\n", said["clients"], StringComparison.Ordinal);
        Assert.Matches("\tn2\teval [0-9a-f]{8} count the stock\treport\t1\t127.0.0.1\t-\tcheckout\n", said["slowlog"]);
        Assert.Equal($"${Script}", said["SCRIPT SHOW \"$SHA\""]);
        Assert.Contains("14 B\t53.8 %\t1\tstock:\n12 B\t46.2 %\t1\t\\u001b[2J/\n", said["sizes"], StringComparison.Ordinal);
        Assert.All(said.Values, static text => Assert.DoesNotMatch("^-|secret|\e", text));
        var json = await Terminal.RunAsync(["hot-keys", "--output", "json"], cluster.Env);
        Assert.Contains("\"keys\":[{\"key\":\"stock:42\"", json.Out, StringComparison.Ordinal);
    }

    [Fact]
    public void A_connection_string_names_its_client()
    {
        using var database = Client.FlotillaDatabase.Connect($"{Loopback.Closed},name=checkout");
        Assert.Equal("checkout", database.Client.Options.Name);
        Assert.Throws<FormatException>(static () => Client.FlotillaDatabase.Connect($"{Loopback.Closed},name=a\r\nb"));
    }

    // What each command prints, by its arguments.
    private static async Task<Dictionary<string, string>> FollowAsync(RealCluster cluster, RedisConnection redis)
    {
        var said = new Dictionary<string, string>(StringComparer.Ordinal);
        var page = await File.ReadAllLinesAsync(
            Path.Combine(WorkTree.Root, "docs/operate/traffic.md"), TestContext.Current.CancellationToken);
        foreach (var words in page.Select(static line => line.Split('#')[0].Trim().Split(' ', 2)))
        {
            if (words is ["./flotilla", var arguments])
            {
                var result = await Terminal.RunAsync(arguments.Split(' '), cluster.Env);
                Assert.Equal((0, ""), (result.Exit, result.Err));
                said[arguments] = result.Out;
            }
            else if (words is ["redis-cli", var rest] && rest.Split(' ', 3) is ["-p", _, var command])
            {
                var sha = Regex.Match(said["slowlog"], "[0-9a-f]{40}", RegexOptions.NonBacktracking).Value;
                said[command] = (await redis.CallAsync(command.Replace("\"$SHA\"", sha, StringComparison.Ordinal).Split(' ')))!;
            }
        }

        return said;
    }
}
