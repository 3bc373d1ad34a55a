using System.Text.Json;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Bench;

/// <summary>Benchmarks of a real node.</summary>
public sealed class Over_both_transports
{
    [Fact, Slow]
    public async Task Http_and_grpc_carry_single_operations_batches_and_scans_without_errors()
    {
        await using var cluster = await RealCluster.StartAsync(nodes: 1, shards: 2);
        foreach (var transport in new[] { "http", "grpc" })
        {
            foreach (var (options, figures) in new[]
            {
                ("--workload a --batch 20 --duration 100ms", "reads writes"),
                ("--workload e --no-fill --duration 500ms", "scans writes"),
                ("--workload f --rate 5000 --value-size 10..2KB --duration 100ms", "reads readModifyWrites rate"),
            })
            {
                var result = await Terminal.RunAsync(
                    [
                        "bench", "--transport", transport, "--clients", "4", "--keys", "500", "--warm-up", "0s",
                        "--op-timeout", "10s", "--output", "json", .. options.Split(' '),
                    ],
                    cluster.Env.With(new WorkClock()));
                Assert.True(result.Exit == 0, $"{transport} {options}: {result.Err}");
                var report = JsonElement.Parse(result.Out);
                Assert.Empty(report.GetProperty("errors").EnumerateObject());
                foreach (var figure in figures.Split(' '))
                {
                    Assert.True(report.TryGetProperty(figure, out _), $"{transport} {options}: no {figure}");
                }
            }
        }
    }
}
