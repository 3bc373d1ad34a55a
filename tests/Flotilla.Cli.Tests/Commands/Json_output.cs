using System.Text.Json;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Each command that offers <c>--output json</c> prints JSON, one document a line.</summary>
public sealed class Json_output
{
    private static readonly Dictionary<string, string> Lines = new(StringComparer.Ordinal)
    {
        ["put"] = "put k 1",
        ["get"] = "get k",
        ["del"] = "del k",
        ["incr"] = "incr k",
        ["expire"] = "expire k 1h",
        ["scan"] = "scan",
        ["batch"] = "batch FILE",
        ["load"] = "load FILE",
        ["copy-redis"] = "",
        ["elements"] = "", // It needs a collection: see Copying_collections.
        ["watch"] = "",
        ["queue"] = "queue list",
        ["status"] = "status",
        ["monitor"] = "monitor --count 1",
        ["slowlog"] = "slowlog",
        ["hot-keys"] = "hot-keys",
        ["clients"] = "clients",
        ["sizes"] = "sizes",
        ["doctor"] = "", // It has an exit code of its own: see Probing.
        ["ok-to-stop"] = "ok-to-stop n1",
        ["bench"] = "bench --duration 100ms --clients 1 --keys 1",
        ["add-node"] = $"add-node n1 {Loopback.Closed}",
        ["remove-node"] = "remove-node n9",
        ["add-shard"] = "add-shard 7",
        ["remove-shard"] = "remove-shard 7",
        ["transfer-leader"] = "transfer-leader 1 n1",
        ["mode"] = "mode",
        ["placement"] = "placement resume",
        ["quota"] = "quota list",
        ["ring"] = "ring",
        ["upgrade"] = "upgrade",
        ["backup"] = "backup BACKUP",
        ["restore"] = "restore BACKUP --force",
        ["snapshot"] = "snapshot",
        ["recover"] = "recover --all-shards --yes",
        ["renew-versions"] = "renew-versions",
        ["user"] = "",
    };

    [Fact]
    public async Task Every_command_prints_what_it_offers()
    {
        await using var cluster = await ProxiedCluster.StartAsync(1, shards: 1);
        var file = Path.Combine(Terminal.TempDir(), "records");
        var commands = CommandList.Make().Where(static command => command.Flags.Contains(CommonFlags.Output)).ToList();
        Assert.Equal([], commands.Select(static command => command.Name).Except(Lines.Keys, StringComparer.Ordinal));
        foreach (var command in commands.Where(static command => Lines[command.Name] != ""))
        {
            await File.WriteAllTextAsync(
                file, command.Name == "batch" ? "{\"op\":\"get\",\"key\":\"k\"}\n" : "a\t1\n", TestContext.Current.CancellationToken);
            var line = Lines[command.Name].Replace("FILE", file, StringComparison.Ordinal)
                .Replace("BACKUP", file + ".backup", StringComparison.Ordinal);
            var env = command.Name == "bench" ? cluster.Env.With(new WorkClock()) : cluster.Env;
            var result = await Terminal.RunAsync([.. Terminal.Words(line), "--output", "json"], env);

            // The only voter of a shard may never be stopped.
            int[] exits = command.Name == "ok-to-stop" ? [11] : [0, 1, 3, 5];
            Assert.True(exits.Contains(result.Exit), $"{line}: exit code {result.Exit}, {result.Err}");
            Assert.True(result.Exit != 0 || result.Out != "" || command.Name == "recover", $"{line} prints nothing");
            foreach (var document in result.Out.Split('\n', StringSplitOptions.RemoveEmptyEntries))
            {
                using var parsed = JsonDocument.Parse(document);
                Assert.True(parsed.RootElement.ValueKind is JsonValueKind.Object or JsonValueKind.Array, $"{line}: {document}");
            }
        }
    }
}
