using System.ComponentModel.DataAnnotations;

namespace Shop;

/// <summary>
/// The settings that an operator can change while the shop runs, in records such as <c>shop/config/Shop/DiscountPercent</c>. If a new value
/// fails validation, the shop keeps its previous settings.
/// </summary>
public sealed class ShopOptions
{
    [Range(0, 90)]
    public int DiscountPercent { get; set; }
}
