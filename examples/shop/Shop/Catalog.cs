using Flotilla.Client;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Options;

namespace Shop;

public sealed record Product(string Name, long PriceCents);

/// <summary>The products. They are read far more often than they change, so each instance of the shop caches them in memory.</summary>
public sealed class Catalog(IFlotillaDatabase db, HybridCache cache, IOptionsMonitor<ShopOptions> options)
{
    public static string KeyOf(string id) => $"shop/product/{id}";

    public async Task SaveAsync(string id, Product product)
    {
        await db.PutJsonAsync(KeyOf(id), product);

        // This also removes the copies in the memory of the other instances.
        await cache.RemoveAsync(KeyOf(id));
    }

    /// <summary>Returns a product with its present price, or null if there is no such product.</summary>
    public async Task<Product?> FindAsync(string id)
    {
        var product = await cache.GetOrCreateAsync(KeyOf(id), cancel => db.GetJsonAsync<Product>(KeyOf(id), cancel));
        return product is null ? null : product with { PriceCents = PriceOf(product) };
    }

    public long PriceOf(Product product) => product.PriceCents * (100 - options.CurrentValue.DiscountPercent) / 100;
}
