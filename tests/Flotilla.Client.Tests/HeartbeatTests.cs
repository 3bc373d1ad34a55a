namespace Flotilla.Client.Tests;

public sealed class HeartbeatTests
{
    [Theory]
    [InlineData("""{"cursor":"c","leaderless":[]}""", FlotillaChangeKind.Heartbeat)]
    [InlineData("""{"cursor":"c","leaderless":[2]}""", FlotillaChangeKind.Stalled)]
    [InlineData("""{"cursor":"c","leaderless":[],"overdue":[2]}""", FlotillaChangeKind.Stalled)]
    public async Task A_watch_is_stalled_while_a_shard_has_no_leader_or_cannot_write(string heartbeat, FlotillaChangeKind expected)
    {
        var cancel = TestContext.Current.CancellationToken;
        using var node = new ForeignServer(
            _ => $"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\nid: c\nevent: heartbeat\ndata: {heartbeat}\n\n");
        using var database = FlotillaDatabase.Connect($"timeout=5m,{node.Address}");
        var changes = database.WatchAsync("", new FlotillaWatchOptions { Heartbeat = TimeSpan.FromSeconds(5) }, cancel);
        Assert.Equal(expected, (await changes.FirstAsync(cancel)).Kind);
    }
}
