using Flotilla.Client;

namespace Shop;

public sealed record Order(string Product, int Quantity, long TotalCents, bool Confirmed = false);

public enum OrderResult
{
    Placed,
    InvalidQuantity,
    UnknownProduct,
    OutOfStock,
    IdTaken,
}

/// <summary>The orders and the stock.</summary>
public sealed class Orders(IFlotillaDatabase db, Catalog catalog, JobQueue<Confirmation> emails)
{
    public const string Prefix = "shop/order/";

    public ValueTask<long> RestockAsync(string productId, int quantity) => db.IncrementAsync(StockKeyOf(productId), quantity);

    public ValueTask<Order?> FindAsync(string id) => db.GetJsonAsync<Order>(Prefix + id);

    /// <summary>Reduces the stock, saves the order and enqueues its email. All three happen, or none does.</summary>
    public Task<OrderResult> PlaceAsync(string id, string productId, int quantity) => db.TransactAsync(async tx =>
    {
        if (quantity < 1)
        {
            return OrderResult.InvalidQuantity;
        }

        if (await tx.GetJsonAsync<Order>(Prefix + id) is { } earlier)
        {
            return (earlier.Product, earlier.Quantity) == (productId, quantity) ? OrderResult.Placed : OrderResult.IdTaken;
        }

        // The transaction reads the record and not the cache, so the order never has an outdated price.
        if (await tx.GetJsonAsync<Product>(Catalog.KeyOf(productId)) is not { } product)
        {
            return OrderResult.UnknownProduct;
        }

        // If another order changes the stock before this one commits, the function runs again.
        if (await tx.GetJsonAsync<long>(StockKeyOf(productId)) < quantity)
        {
            return OrderResult.OutOfStock;
        }

        tx.Increment(StockKeyOf(productId), -quantity);
        tx.PutJson(Prefix + id, new Order(productId, quantity, quantity * catalog.PriceOf(product)));
        tx.Enqueue(emails, new Confirmation(id));
        return OrderResult.Placed;
    });

    private static string StockKeyOf(string productId) => $"shop/stock/{productId}";
}
