using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Settings in environment variables mean what people write, and a misspelt one is noticed.</summary>
public sealed class Environment_variables
{
    private static readonly string[] Node = ["node", "--node-id", "n1", "--http", "127.0.0.1:8001", "--rpc", "127.0.0.1:50051"];

    [Theory]
    [InlineData("FLOTILLA_INITAL_CLUSTER", "n1=127.0.0.1:50051,n2=127.0.0.1:50052", "FLOTILLA_INITIAL_CLUSTER")]
    [InlineData("FLOTILLA_JION", "127.0.0.1:50052", "FLOTILLA_JOIN")]
    public async Task A_node_without_data_refuses_a_misspelt_variable(string name, string value, string suggestion)
    {
        var data = Terminal.TempDir();
        string[] arguments = [.. Node, "--data-dir", data];
        var refused = await Terminal.RunAsync(arguments, new Env { [name] = value });
        Assert.Equal((2, null), (refused.Exit, refused.Node));
        Assert.Contains($"there is no setting {name}; did you mean '{suggestion}'?", refused.Err, StringComparison.Ordinal);

        // An earlier release has started here with the same variable.
        await File.WriteAllTextAsync(Path.Combine(data, "identity.json"), "{}", TestContext.Current.CancellationToken);
        var reported = await Terminal.RunAsync(arguments, new Env { [name] = value });
        Assert.NotNull(reported.Node);
        Assert.Contains(
            $"{name} has no effect, since there is no such setting; did you mean '{suggestion}'?", reported.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Variables_of_others_stop_nothing()
    {
        var result = await Terminal.RunAsync([.. Node, "--data-dir", Terminal.TempDir()], new Env
        {
            ["FLOTILLA_SERVICE_HOST"] = "10.96.0.1",
            ["FLOTILLA_SERVICE_PORT_HTTP"] = "8001",
            ["FLOTILLA_PORT"] = "tcp://10.96.0.1:8001",
            ["FLOTILLA_PORT_8001_TCP_ADDR"] = "10.96.0.1",
            ["FLOTILLA_SHARDS"] = "4",
            ["FLOTILLA_BACKUP_BUCKET"] = "monday",
        });
        Assert.Equal(4, result.Node!.Shards);
        Assert.Equal("flotilla: FLOTILLA_BACKUP_BUCKET has no effect, since there is no such setting\n", result.Err);
    }

    [Theory]
    [InlineData("\"from env\"", "from env")]
    [InlineData("'from env'", "from env")]
    [InlineData("\"a\" and \"b\"", "\"a\" and \"b\"")]
    [InlineData("\"", "\"")]
    public async Task Quotes_that_docker_keeps_are_no_part_of_the_value(string written, string read) =>
        Assert.Equal(read, (await Terminal.RunAsync(Node, new Env { ["FLOTILLA_DATA_DIR"] = written })).Node!.DataDir);
}
