using System.Text.Json;
using Flotilla.Backup.Restoring;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Topology.Access;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>How the users of a backup are divided into requests.</summary>
public sealed class Restoring_users
{
    [Fact]
    public async Task Each_request_fits_and_the_administrator_who_restores_is_replaced_last()
    {
        var permissions = string.Join(',', Enumerable.Repeat($"\"read {new string('p', 1000)}\"", 30));
        var pages = Enumerable.Range(0, 30).Select(i => AccessPage.Of(
            i, 1, Samples.Bytes($$"""{"revoked":{"user:u{{i}}":1},"users":[{"name":"u{{i}}","rights":[{{permissions}}]}]}""")));
        await using var server = await ScriptedServer.StartAsync();
        server.Other = static _ => """{"users":[{"name":"u0","rights":["admin"],"tokens":1}]}""";
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [server.Address], TimeProvider = new ManualClock() });
        var backedUp = new BackedUpUsers(AccessPages.Empty.With(pages));
        Assert.Null(await backedUp.RestoreAsync(new ClientTransport(client), TestContext.Current.CancellationToken));

        var bodies = server.Requests.Where(static seen => seen.Method == "PUT").Select(static seen => seen.Body).ToList();
        Assert.All(bodies, static body => Assert.InRange(body.Length, 1, 256 << 10));
        var parts = bodies.ConvertAll(static body => JsonSerializer.Deserialize(body, UserDocumentsJson.Default.StoredUsersDocument)!);
        Assert.Equal(30, parts.Sum(static part => part.Users!.Count));
        Assert.Equal("u0", Assert.Single(parts[^1].Users!).Name);
        Assert.Equal(30, parts[^1].Revoked!.Count);
    }
}
