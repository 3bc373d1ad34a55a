using System.Net;
using Flotilla.Cli.Dev;
using Flotilla.Cli.Lab;
using Flotilla.Client;

namespace Flotilla.Cli.Tests.Dev;

/// <summary>Who may use the chaos lab of <c>flotilla dev</c>.</summary>
public sealed class The_lab
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task It_wants_its_key_where_the_nodes_check_permissions(bool isSecure)
    {
        var options = new FlotillaClientOptions { Endpoints = [Loopback.Closed] };
        using var cluster = new DevCluster([], "", TextWriter.Null, options);
        await using var clients = new LabClients(options);
        await using var door = await LabServer.StartAsync(new ChaosLab(cluster, clients), clients, static () => [], [], isSecure);
        using var http = new HttpClient { BaseAddress = new Uri($"http://{door.Address}") };
        Assert.Equal(isSecure ? HttpStatusCode.Unauthorized : HttpStatusCode.OK, await RequestAsync(null));
        Assert.Equal(isSecure, door.Key is not null);
        if (isSecure)
        {
            Assert.Equal(HttpStatusCode.Unauthorized, await RequestAsync("Bearer wrong"));
            Assert.Equal(HttpStatusCode.OK, await RequestAsync($"Bearer {door.Key}"));
        }

        async Task<HttpStatusCode> RequestAsync(string? authorization)
        {
            using var request = new HttpRequestMessage(HttpMethod.Post, "/lab/clients?count=0");
            request.Headers.TryAddWithoutValidation("Authorization", authorization);
            using var answer = await http.SendAsync(request, TestContext.Current.CancellationToken);
            return answer.StatusCode;
        }
    }
}
