using System.Net.Sockets;
using System.Security.Cryptography;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Tests.Parts;

public sealed class PeriodicTaskTests
{
    private const string What = "the check of the weather";

    private readonly ClusterLog _log = new();
    private readonly Obstacles _obstacles;
    private readonly List<Exception> _failures = [];

    public PeriodicTaskTests() => _obstacles = new Obstacles(_log.Of(SimulatedProcess.Running).CreateLogger(""));

    [SimulatedTheory]
    [InlineData(typeof(IOException))]
    [InlineData(typeof(UnauthorizedAccessException))]
    [InlineData(typeof(SocketException))]
    [InlineData(typeof(HttpRequestException))]
    [InlineData(typeof(CryptographicException))]
    [InlineData(typeof(TimeoutException))]
    [InlineData(typeof(OperationCanceledException))]
    public async Task A_failure_that_may_pass_is_tried_again_and_told_once_until_it_has_passed(Type type)
    {
        var (checks, fails) = (0, true);
        await using var task = new PeriodicCheck(What, () =>
        {
            checks++;
            return fails ? throw (Exception)Activator.CreateInstance(type)! : 1;
        });
        task.Start(_obstacles, _failures.Add);
        await Claim.PassAsync(3.5);
        Assert.Equal(4, checks);
        Assert.StartsWith($"{What} fails, and is tried again: ", Assert.Single(_obstacles.Warnings), StringComparison.Ordinal);
        fails = false;
        await Claim.WithinAsync(1, () => _obstacles.Warnings.Count == 0, "the warning ends");
        Assert.Empty(_failures);
        Assert.Equal([2025, 2026], _log.Lines.Select(static line => line.Id.Id));
        Assert.Equal([LogLevel.Warning, LogLevel.Information], _log.Lines.Select(static line => line.Level));
    }

    [SimulatedFact]
    public async Task A_defect_ends_the_node_and_the_task()
    {
        var checks = 0;
        await using var task = new PeriodicCheck(What, () =>
        {
            checks++;
            throw new InvalidOperationException("two suns");
        });
        task.Start(_obstacles, _failures.Add, here: true);
        task.Wake();
        await Claim.PassAsync(3);
        Assert.Contains($"{What} (InvalidOperationException: two suns)", Assert.Single(_failures).Message, StringComparison.Ordinal);
        Assert.Equal(1, checks);
        Assert.Empty(_obstacles.Warnings);
    }

    [SimulatedFact]
    public async Task A_process_without_data_tries_again_after_a_defect_too()
    {
        var checks = 0;
        await using var task = new PeriodicCheck(What, () => ++checks < 3 ? throw new InvalidOperationException("two suns") : 1000);
        task.Start(_obstacles, fatal: null, here: true);
        Assert.Contains("two suns", Assert.Single(_obstacles.Warnings), StringComparison.Ordinal);
        await Claim.WithinAsync(2.01, () => _obstacles.Warnings.Count == 0, "the third run works");
    }

    [SimulatedFact]
    public async Task A_task_may_be_woken_and_ends_at_once_when_it_is_disposed_of()
    {
        var checks = 0;
        await using var task = new PeriodicCheck(What, () =>
        {
            checks++;
            return 1e9;
        });
        task.Start(_obstacles, _failures.Add);
        await Claim.WithinAsync(0.001, () => checks == 1, "the first check");
        task.Wake();
        await Claim.WithinAsync(0.001, () => checks == 2, "the second check");
        await task.DisposeAsync().AsTask().Within(TimeSpan.FromMilliseconds(1));
        Assert.Equal(2, checks);
    }
}
