using System.Text.Json;
using Flotilla.Backup.Creating;
using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>An incremental backup gets fingerprints from a node, and then asks for the values that differ.</summary>
[Trait("Hazard", "85")]
[Slow]
public sealed class Changed_values : IAsyncLifetime
{
    private const int Keys = 400;
    private const int ValueBytes = 10_000;

    private readonly string _folder = Terminal.TempDir() + "/";
    private RealCluster _cluster = null!;
    private FlotillaClient _client = null!;
    private string _first = null!;

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    public async ValueTask InitializeAsync()
    {
        _cluster = await RealCluster.StartAsync(nodes: 2, shards: 1);
        _client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [_cluster.Nodes[0].Http] });
        await PutAsync(Keys, 'a');
        _first = (await BackUpAsync(_folder)).File;
    }

    public async ValueTask DisposeAsync()
    {
        _client.Dispose();
        await _cluster.DisposeAsync();
    }

    [Theory]
    [InlineData(0), InlineData(4), InlineData(Keys + 10), InlineData(3 * Keys)]
    public async Task It_has_the_same_records_and_digest_as_a_full_backup(int changed)
    {
        await PutAsync(changed, 'b');
        await _client.DeleteAsync(Key(7), cancel: Token);
        await _client.PutAsync(Key(8), Value('a'), new PutOptions { TimeToLive = TimeSpan.FromHours(1) }, Token);
        await _client.PutAsync(Key(9), new byte[900_000], null, Token);
        await _client.PutAsync(Key(10), Array.Empty<byte>(), null, Token);

        var incremental = await BackUpAsync(_folder, "--incremental");
        var full = await BackUpAsync(Terminal.TempDir() + "/");
        Assert.Equal((_first, full.Content, full.Records), (incremental.Base, incremental.Content, incremental.Records));
        Assert.Equal((await Samples.ReadAsync(full.File)).Records, (await Samples.ReadAsync(incremental.File)).Records);
    }

    [Fact]
    public async Task Other_values_do_not_cross_the_network_also_by_way_of_another_node()
    {
        await PutAsync(4, 'b');
        using var wire = new Wire(static values => values);
        Assert.Null(await FetchAsync(wire));
        Assert.InRange(wire.Bytes, 4 * ValueBytes, Keys * ValueBytes / 10);
    }

    [Theory]
    [InlineData("damaged"), InlineData("missing"), InlineData("doubled")]
    public async Task Wrong_values_are_noticed(string fault)
    {
        await PutAsync(1, 'b');
        using var wire = new Wire(values => fault switch
        {
            "damaged" => [.. values[..^1], 0],
            "missing" => [],
            _ => [.. values, .. values],
        });
        Assert.Contains("its values do not match its fingerprints", await FetchAsync(wire), StringComparison.Ordinal);
    }

    // All keys together need two requests.
    private static byte[] Key(int number) => Samples.Bytes($"{number:D500}");

    private static byte[] Value(char letter) => Samples.Bytes(new string(letter, ValueBytes));

    private async Task PutAsync(int count, char letter)
    {
        foreach (var some in Enumerable.Range(0, count).Chunk(50))
        {
            var results = await _client.BatchAsync([.. some.Select(number => BatchCommand.Put(Key(number), Value(letter)))], cancel: Token);
            Assert.All(results, static result => Assert.Equal(CallOutcome.Ok, result.Outcome));
        }
    }

    private async Task<BackupSummary> BackUpAsync(params string[] words)
    {
        var result = await Terminal.RunAsync(["backup", .. words, "--output", "json"], _cluster.Env);
        Assert.True(result.Exit == 0, result.Err);
        return JsonSerializer.Deserialize<BackupSummary>(result.Out, JsonSerializerOptions.Web)!;
    }

    private async Task<string?> FetchAsync(Wire wire)
    {
        using var http = new HttpClient(wire);
        using var answer = await http.PostAsync(new Uri($"http://{_cluster.Nodes[0].Http}/backup"), null, Token);
        var view = JsonElement.Parse(await answer.Content.ReadAsStringAsync(Token));
        var keeper = view.GetProperty("shards")[0].GetProperty("nodes")[0].GetString()!;
        var other = _cluster.Nodes[keeper == "n1" ? 1 : 0].Http;

        using var file = new LocalFile(File.OpenRead(_first));
        using var earlier = await StoredBackup.OpenAsync(_first, file, folder: null, Token);
        await using var upload = new PipeUpload(Stream.Null);
        using var writer = await BackupWriter.BeginAsync(upload, earlier.Head, hasIndex: true, earlier, Token);
        using var source = new ShardSource(new FlotillaClientOptions { Endpoints = [] }, http) { UsesFingerprints = true };
        var shard = new BackupShard(earlier.Head.ClusterId, 1);
        return await source.TryFetchAsync(keeper, other, shard, view.GetProperty("view").GetString()!, writer, Token);
    }

    /// <summary>Counts the bytes of all answers, and changes those with values.</summary>
    private sealed class Wire(Func<byte[], byte[]> change) : DelegatingHandler(new SocketsHttpHandler { UseProxy = false })
    {
        public long Bytes { get; private set; }

        protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            var answer = await base.SendAsync(request, cancellationToken);
            var body = await answer.Content.ReadAsByteArrayAsync(cancellationToken);
            Bytes += body.Length;
            answer.Content = new ByteArrayContent(request.Content is null ? body : change(body));
            return answer;
        }
    }
}
