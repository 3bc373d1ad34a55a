using System.Collections.Concurrent;
using Flotilla.Local;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Mvc.Testing;
using Microsoft.AspNetCore.TestHost;
using Microsoft.Extensions.DependencyInjection;
using Xunit;

namespace Shop.Tests;

/// <summary>The shop with its worker, on a real Flotilla node. The fixture also replaces the mail service.</summary>
public sealed class ShopFixture : WebApplicationFactory<Program>, IAsyncLifetime, IMailer
{
    public FlotillaCluster Cluster { get; private set; } = null!;

    public ConcurrentQueue<string> Emails { get; } = [];

    public async ValueTask InitializeAsync() => Cluster = await FlotillaCluster.StartAsync(nodes: 1);

    public Task SendAsync(string text, string idempotencyKey, CancellationToken cancel)
    {
        Emails.Enqueue(text);
        return Task.CompletedTask;
    }

    public override async ValueTask DisposeAsync()
    {
        await base.DisposeAsync();
        await Cluster.DisposeAsync();
    }

    protected override void ConfigureWebHost(IWebHostBuilder builder) => builder
        .UseSetting("ConnectionStrings:flotilla", Cluster.ConnectionString)
        .ConfigureTestServices(services => services.AddSingleton<IMailer>(this));
}
