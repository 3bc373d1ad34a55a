using System.Net;
using System.Net.Http.Json;
using Flotilla.Client;
using Flotilla.Extensions.Locks;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Xunit;

namespace Shop.Tests;

public sealed class ShopTests(ShopFixture shop) : IClassFixture<ShopFixture>
{
    private readonly HttpClient _http = shop.CreateClient();

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    private FlotillaDatabase Db => shop.Cluster.Database;

    [Fact(Timeout = 120_000)]
    public async Task An_order_is_confirmed_once_although_its_request_is_repeated()
    {
        await AddProductAsync("book", stock: 5);
        Assert.Equal(HttpStatusCode.NoContent, await OrderAsync("book-1", "book"));
        Assert.Equal(HttpStatusCode.NoContent, await OrderAsync("book-1", "book"));

        // The first heartbeat shows that the watch is running. Each later event is a reason to read the order again.
        var timeout = TestContext.Current.CancellationToken;
        await foreach (var _ in Db.WatchAsync(Orders.Prefix + "book-1", new() { Heartbeat = TimeSpan.FromSeconds(5) }, timeout))
        {
            if (await _http.GetFromJsonAsync<Order>("/orders/book-1", Cancel) is { Confirmed: true })
            {
                break;
            }
        }

        Assert.Single(shop.Emails, email => email.Contains("book", StringComparison.Ordinal));
        Assert.Equal("4", await Db.GetStringAsync("shop/stock/book", Cancel));
    }

    [Fact]
    public async Task Concurrent_orders_never_sell_more_than_the_stock()
    {
        await AddProductAsync("lamp", stock: 3);
        var statuses = await Task.WhenAll(Enumerable.Range(0, 10).Select(i => OrderAsync($"lamp-{i}", "lamp")));

        Assert.Equal(3, statuses.Count(status => status == HttpStatusCode.NoContent));
        Assert.Equal("0", await Db.GetStringAsync("shop/stock/lamp", Cancel));
    }

    [Fact(Timeout = 120_000)]
    public async Task A_cached_product_follows_its_changes_and_the_live_discount()
    {
        await AddProductAsync("pen", stock: 1);
        Assert.Equal(1000, (await _http.GetFromJsonAsync<Product>("/products/pen", Cancel))!.PriceCents);
        (await _http.PutAsJsonAsync("/products/pen", new Product("Pen", 2000), Cancel)).EnsureSuccessStatusCode();

        var reloaded = new TaskCompletionSource();
        using var listener = shop.Services.GetRequiredService<IOptionsMonitor<ShopOptions>>().OnChange(_ => reloaded.TrySetResult());
        await Db.PutAsync("shop/config/Shop/DiscountPercent", "25", cancel: Cancel);
        await reloaded.Task.WaitAsync(TestContext.Current.CancellationToken);

        Assert.Equal(1500, (await _http.GetFromJsonAsync<Product>("/products/pen", Cancel))!.PriceCents);
    }

    [Fact]
    public async Task The_report_is_not_built_while_another_instance_holds_its_lock()
    {
        await using (await shop.Services.GetRequiredService<FlotillaLocks>().AcquireAsync(SalesReports.LockName, cancel: Cancel))
        {
            Assert.Equal(HttpStatusCode.Conflict, (await _http.PostAsync("/report", content: null, Cancel)).StatusCode);
        }

        Assert.Equal(HttpStatusCode.OK, (await _http.PostAsync("/report", content: null, Cancel)).StatusCode);
        Assert.NotNull(await Db.GetAsync("shop/report", Cancel));
    }

    private async Task AddProductAsync(string id, int stock)
    {
        (await _http.PutAsJsonAsync($"/products/{id}", new Product(id, PriceCents: 1000), Cancel)).EnsureSuccessStatusCode();
        (await _http.PostAsync($"/products/{id}/stock/{stock}", content: null, Cancel)).EnsureSuccessStatusCode();
    }

    private async Task<HttpStatusCode> OrderAsync(string id, string product) =>
        (await _http.PutAsync($"/orders/{id}?product={product}&quantity=1", content: null, Cancel)).StatusCode;
}
